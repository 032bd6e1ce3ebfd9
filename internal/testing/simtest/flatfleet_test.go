package simtest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// forEachLayout runs a subtest for each of some random trees.
func forEachLayout(t *testing.T, test func(t *testing.T, l *layout, random *rand.Rand)) {
	seed := night.Seed(t)
	for round := range night.Or[uint64](1, 40) {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, round))
			test(t, drawLayout(random), random)
		})
	}
}

// The flat fleet is the specification of a tree.
func TestTreeBehavesAsAFlatFleet(t *testing.T) {
	forEachLayout(t, func(t *testing.T, l *layout, random *rand.Rand) {
		var cases []comparedCase
		var flat, tree [][]outcome
		simulate(t, func(_ *testing.T, top *site) {
			top.config.Policy = top.write("policy.yaml", comparedPolicy)
			f := startComparedFleet(top, l, false)
			cases = f.drawCases(random)
			flat = f.playAll(cases)
		})
		simulate(t, func(_ *testing.T, top *site) {
			top.config.Policy = top.write("policy.yaml", comparedPolicy)
			tree = startComparedFleet(top, l, true).playAll(cases)
		})
		if t.Failed() {
			return
		}

		t.Logf("the layout:\n%s", l)
		for i, c := range cases {
			compareOutcomes(t, c, flat[i], tree[i])
		}
	})
}

// dependsOnMachines matches the usage errors that say something about the machines of a target.
var dependsOnMachines = regexp.MustCompile(`closes automatically|no machine of the target has this|` +
	`"hello.say" not found|applies only up to the next comma`)

// compareOutcomes reports the first line of a case that differs.
func compareOutcomes(t *testing.T, c comparedCase, flat, tree []outcome) {
	t.Helper()
	var before []string
	for i, want := range flat {
		if want.seen.Status == 2 && !dependsOnMachines.MatchString(want.told) {
			t.Errorf("row %q compares only a usage error: %s\n%s", c.row.commands, want.line, want.told)
		}
		if diff := cmp.Diff(want.seen, tree[i].seen, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("row %q differs (-flat +tree): %s\n%sthe flat fleet told: %s\nthe tree told: %s\nbefore: %q",
				c.row.commands, want.line, diff, want.told, tree[i].told, before)
			return
		}
		before = append(before, want.line)
	}
}

// comparedCase is a row with values for its variables.
type comparedCase struct {
	selection
	row                            comparison
	id, group, other, machine, key string
}

// outcome is the result of one line.
type outcome struct {
	line, told string
	seen       observation
}

// observation is the part of an outcome that is compared.
type observation struct {
	Status   int
	Output   []string // Output has a line for each value of the JSON, or else for each machine.
	Ran      []string // Ran lists the machines that have run the case's script so far.
	Sequence string   // Sequence has the machines that have run append.sh, in their order.
}

// comparedFleet is one of the two fleets.
type comparedFleet struct {
	*site
	layout *layout
	users  map[string]*user

	renamed   map[string]string // renamed has the new name of a machine by its first one.
	overlords map[string]*site  // overlords has each one by its name. In a flat fleet, all are the top.
}

const helloModule = `#!/bin/sh
case $1 in
describe) echo '{"name": "hello", "doc": "Greets.",
	"methods": [{"name": "say", "doc": "Greets.", "effect": "read"}]}' ;;
*) echo '{}' ;;
esac
`

func startComparedFleet(top *site, l *layout, isTree bool) *comparedFleet {
	top.enableHooks()
	top.start(0)
	overlords := l.build(top, isTree)

	top.write("script.sh", "#!/bin/sh\necho $DOMINION_MACHINE\n")
	top.write("append.sh", `printf '%s ' $DOMINION_MACHINE >>"${0%/*}/$1.sequence"`)
	top.write("hello.sh", helloModule)
	top.write("labels.csv", "name,room\n"+strings.Join(l.machines, ",7\n")+",8\nweb99,9\n")
	f := &comparedFleet{site: top, layout: l, overlords: overlords, users: make(map[string]*user)}
	for _, name := range []string{"alice", "bob", "carol", "dave"} {
		f.users[name+":"] = top.login(name)
	}
	return f
}

// drawCases gives three of four tries a target that has machines, so that no row compares only errors.
func (f *comparedFleet) drawCases(random *rand.Rand) (cases []comparedCase) {
	matches := func(s selection) bool {
		return f.root.try("machines "+s.target+" -x site*", s.filters...).status == 0
	}

	firstGroup := random.IntN(len(groupNames))
	for _, row := range comparisons {
		for try := range max(row.tries, 1) {
			c := comparedCase{
				row: row, selection: drawSelection(random), id: fmt.Sprint("case", len(cases)),
				group: groupNames[(firstGroup+len(cases))%len(groupNames)], other: draw(random, groupNames),
				machine: draw(random, f.layout.machines),
				key:     draw(random, []string{"labels.env", "labels.rack", "facts.site.tier"}),
			}
			for try%4 != 3 && !matches(c.selection) {
				c.selection = drawSelection(random)
			}
			cases = append(cases, c)
		}
	}
	return cases
}

func (f *comparedFleet) playAll(cases []comparedCase) (outcomes [][]outcome) {
	for _, c := range cases {
		tr := &trial{comparedFleet: f, comparedCase: c, script: f.ledger(c.id)}
		f.write("steps.yaml", fmt.Sprintf("- run: '%s'\n", tr.script.Line))

		var some []outcome
		for _, line := range c.row.lines {
			some = append(some, tr.play(line))
		}
		outcomes = append(outcomes, some)
	}
	return outcomes
}

// trial is one case in one fleet.
type trial struct {
	*comparedFleet
	comparedCase
	script *ledger
	web    *inbox.Web // web is nil until a line uses $URL.
	job    string     // job is the first job that a line has printed.
}

func (tr *trial) expand(words []string) (expanded []string) {
	for _, word := range words {
		if word == "$FILTERS" {
			expanded = append(expanded, tr.filters...)
			continue
		}
		if word == "$URL" {
			tr.web = inbox.NewWebOn(tr.t, tr.listenOutside(), nil)
			expanded = append(expanded, tr.web.URL)
			continue
		}

		values := map[string]string{
			"TARGET": tr.target, "GROUP": tr.group, "OTHER": tr.other, "MACHINE": tr.comparedCase.machine,
			"KEY": tr.key, "ID": tr.id, "JOB": tr.job, "SCRIPT": tr.script.Line, "DIR": tr.dir,
			"MACHINES": omitSites(tr.target),
		}
		expanded = append(expanded, os.Expand(word, func(name string) string { return values[name] }))
	}
	return expanded
}

var jobID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

func (tr *trial) play(line string) outcome {
	words := strings.Fields(line)
	switch words[0] {
	case "pass": // A schedule, a rule or a maintenance needs the time.
		length, err := time.ParseDuration(words[1])
		noError(tr.t, err)
		tr.bubble.Pass(length)
		return outcome{line: line}
	case "alerts":
		return outcome{line: "the alerts for @" + tr.other + " of a rule for @" + tr.group, seen: tr.observeAlerts()}
	}

	by, onlyNames := tr.root, words[0] == "names"
	if u := tr.users[words[0]]; u != nil {
		by = u
	}
	if onlyNames || by != tr.root {
		words = words[1:]
	}

	c := by.try("", tr.expand(words)...)
	if tr.job == "" {
		tr.job = jobID.FindString(c.out.String())
	}
	sequence, _ := os.ReadFile(tr.path(tr.id + ".sequence")) // Most cases have no such file.
	seen := observation{Status: c.status, Ran: slices.Compact(tr.script.Runs()), Sequence: string(sequence)}
	switch {
	case onlyNames:
		seen.Output = findMachines(tr.t, c.out.String())
	case words[0] == "policy":
		seen.Output = listAllowed(c)
	case slices.Contains(words, "json"):
		for _, value := range decode[any](c) {
			seen.Output = append(seen.Output, tr.flatten("", value)...)
		}
	}
	return outcome{line: c.line, told: c.err.String(), seen: seen}
}

// listAllowed returns the machines that policy check allows. In a tree, its reasons for the others name the sites.
func listAllowed(c *command) []string {
	type verdict struct {
		Allowed  bool
		Machines string
	}

	var allowed string
	for _, check := range decode[struct{ Verdicts []verdict }](c) {
		for _, v := range check.Verdicts {
			if v.Allowed {
				allowed += v.Machines + " "
			}
		}
	}
	return findMachines(c.t, allowed)
}

func (tr *trial) observeAlerts() observation {
	var texts string
	for _, post := range tr.web.Posts() {
		var body struct{ Events []event }
		noError(tr.t, json.Unmarshal([]byte(post.Body), &body))
		for _, e := range body.Events {
			if e.Name == tr.id {
				texts += e.Machine + " " + e.Machines + " "
			}
		}
	}
	isSite := func(name string) bool { return slices.Contains(tr.layout.sites, name) }
	return observation{Output: nameset.Of(slices.DeleteFunc(findMachines(tr.t, texts), isSite)...).List()}
}

var (
	// routeKeys show the way to a machine, or the site that knows something.
	routeKeys = strings.Fields("via way ways site sites only_at_sites overlord")
	// chanceKeys differ between any two fleets. In a flat fleet, live has the names below a dynamic group's site.
	chanceKeys = strings.Fields("id job args_digest digest index leaf leaf_hash note serial live")

	// chanceTexts matches times, digests, the folder of a site, the addresses of hosts and the IDs of jobs.
	chanceTexts = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.]+|sha256:\w+|DIR/\w+|127\.1\.[\d.]+|` + jobID.String())

	machineName = regexp.MustCompile(`\b(web|db|site)(\d+\b|\[[\d,-]+\])`)
	// randomIDs matches the IDs of jobs, tokens and certificates. One such as db287404 looks like a machine's name.
	randomIDs = regexp.MustCompile(jobID.String() + `|\b[0-9a-f]{8,}\b`)
)

// flatten returns a line for each plain value in some JSON, with the path to that value.
func (tr *trial) flatten(path string, value any) (lines []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			if !slices.Contains(routeKeys, key) && !slices.Contains(chanceKeys, key) {
				lines = append(lines, tr.flatten(path+"."+key, inner)...)
			}
		}
		slices.Sort(lines)
	case []any:
		for i, inner := range value {
			lines = append(lines, tr.flatten(fmt.Sprintf("%s[%02d]", path, i), inner)...)
		}
	default:
		text := strings.ReplaceAll(fmt.Sprint(value), tr.bubble.Dir, "DIR")
		lines = []string{path + " = " + chanceTexts.ReplaceAllString(text, "…")}
	}
	return lines
}

// findMachines returns the machines that a text names, other than on routes.
func findMachines(t *testing.T, text string) []string {
	routes := regexp.MustCompile(`"(` + strings.Join(routeKeys, "|") + `)": ?("[^"]*"|\[[^\]]*\])`)
	text = randomIDs.ReplaceAllString(routes.ReplaceAllString(text, ""), "")

	var names nameset.Set
	for _, folded := range machineName.FindAllString(text, -1) {
		some, err := target.Expand(folded)
		noError(t, err)
		names = names.With(some...)
	}
	return names.List()
}
