//go:build system

package console

import (
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/shell"

	"dominion/internal/machine/inventory"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/target"
)

// randomFleet has machines at a top and at two sites.
type randomFleet struct {
	*visitor
	random *rand.Rand
	levels []*fleettest.Fleet
	names  []string
	stops  []func()
}

func compareRandomFleets(t *testing.T) {
	seed := night.Seed(t)
	for round := range night.Or(2, 20) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			f := startRandomFleet(t, rand.New(rand.NewPCG(seed, uint64(round))))
			runProgram(t, f.levels[0].State, "maintenance", "set", f.pickMachine()+","+f.pickMachine(), "--for", "1h")
			for range 2 {
				f.stops[f.random.IntN(len(f.stops))]()
			}
			f.compareAll()

			f.levels[1+f.random.IntN(2)].Down()
			f.await("/map", "no response")
			f.compareAll()
		})
	}
}

func (f *randomFleet) pickMachine() string { return f.names[f.random.IntN(len(f.names))] }

func startRandomFleet(t *testing.T, random *rand.Rand) *randomFleet {
	top := fleettest.Start(t, newConfigWithoutHooks(t))
	f := &randomFleet{random: random, levels: []*fleettest.Fleet{top, startSite(t, top, "east"), startSite(t, top, "west")}}
	for i := range 9 {
		s := fleettest.Simulation{Facts: random.IntN(3) > 0}
		if random.IntN(4) > 0 {
			s.Items = withCurrentLists(items{inventory.Packages: {"openssl": fmt.Sprint("3.", random.IntN(2))}})
			trouble := []string{inventory.Security, inventory.Reboot, inventory.Unfinished}[random.IntN(3)]
			s.Items[trouble] = map[string]string{"openssl": "3.2"}
		}
		f.names = append(f.names, fmt.Sprintf("m%04d", i+1))
		f.stops = append(f.stops, startSimulated(t, f.levels[i%3], i+1, s))
	}
	for i, level := range f.levels {
		setGroup(t, level.Conn, "prod", f.names[i+3*random.IntN(3)])
	}
	if random.IntN(2) == 0 {
		runProgram(t, top.State, "map", "build")
	}

	f.visitor = startConsole(t, Options{Conn: top.Conn})
	f.await("/machines", "11 machines")
	return f
}

func (f *randomFleet) compareAll() {
	for _, search := range []string{
		"", "m000", "@prod", "*!@prod", "*!" + f.pickMachine(), f.pickMachine() + ",nosuch", "facts.cpu.count > 0",
		`facts.os == "none"`, `"prod" in groups`, `pkg("openssl") < version("3.1")`,
	} {
		state := []string{"", "", "online", "offline", "unknown"}[f.random.IntN(5)]
		f.compareList(link("/machines", "q", search, "state", state))
	}
	for _, address := range []string{
		"/machines?state=offline", "/machines?via=east", "/machines?via=west", "/machines?via=/&state=online",
		"/inventory", "/inventory?section=security", "/inventory?target=@prod", "/changes",
	} {
		f.compareList(address)
	}
	f.compareHealth()
}

// awaitSame waits until two views agree, because each is taken at its own time.
func (f *randomFleet) awaitSame(what string, look func() (got, want string)) {
	f.t.Helper()
	var got, want string
	defer func() {
		if got != want {
			f.t.Logf("%s:\n%s\nwant:\n%s", what, got, want)
		}
	}()
	wait.Until(f.t, what+" agrees", func() bool {
		got, want = look()
		return got == want
	})
}

func findAll(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, html.UnescapeString(match[1]))
	}
	return found
}

// describeList returns the machines and the omissions of a list. That nothing matches is no omission, and only the
// page explains why an exclusion leaves out a sub-overlord.
func describeList(machines, omissions []string) string {
	ignored := regexp.MustCompile(`^no machine matches "[^"]*"$|^left out, because they control machines`)
	omissions = slices.DeleteFunc(omissions, ignored.MatchString)
	slices.Sort(machines)
	slices.Sort(omissions)
	return fmt.Sprintf("%v\n%s", machines, strings.Join(omissions, "\n"))
}

// compareList compares a page with the command that it shows.
func (f *randomFleet) compareList(address string) {
	f.awaitSame(address, func() (got, want string) {
		_, _, page := f.ask("GET", address, "")
		machines := findAll(`href="/machines/([\w-]+)`, page)
		for _, query := range findAll(`<td class="long"><a href="/machines\?q=([^"]*)"`, page) {
			folded, _ := url.QueryUnescape(query)
			names, _ := target.Unfold(folded)
			machines = append(machines, names...)
		}
		omissions := findAll(`<p class="hint warn">([^<]*)`, page)

		commands := findAll(`copyable command"><code>dominion ([^<]*)`, page)
		if len(commands) == 0 { // A site without known machines has no command.
			return describeList(machines, nil), describeList(nil, nil)
		}
		listed, named := f.runList(commands[0])
		return describeList(machines, omissions), describeList(listed, named)
	})
}

// runList returns the machines in a command's rows, and its lines about what it leaves out.
func (f *randomFleet) runList(line string) (machines, omissions []string) {
	words, err := shell.Fields(line+" -o jsonl", nil)
	if err != nil {
		f.t.Fatal(err)
	}
	var stderr strings.Builder
	cmd := exec.Command(program.Today(f.t), words...)
	cmd.Env, cmd.Stderr = []string{"DOMINION_STATE=" + f.levels[0].State, "HOME=" + f.t.TempDir()}, &stderr
	out, _ := cmd.Output() // An incomplete list fails.
	for text := range strings.Lines(string(out)) {
		var row struct{ Name, Machine, Unknown string }
		if err := json.Unmarshal([]byte(text), &row); err != nil {
			f.t.Fatal(err)
		}
		if words[0] == "machines" {
			machines = append(machines, row.Name)
		} else if row.Unknown == "" {
			machines = append(machines, row.Machine)
		}
	}
	return machines, splitNotes(stderr.String())
}

func splitNotes(stderr string) (notes []string) {
	for line := range strings.Lines(commandPrefix.ReplaceAllString(stderr, "")) {
		line, _, _ = strings.Cut(line, "; list the enrolled machines with:")
		notes = append(notes, strings.TrimSpace(line))
	}
	return notes
}

// readLive returns the data of one update of a visible page.
func (f *randomFleet) readLive(show page, machine string) any {
	raw := httptest.NewRequest("GET", "/", nil)
	raw.SetPathValue("name", machine)
	raw.Header.Set("Accept", "text/event-stream")
	v, _ := f.buildView(f.t.Context(), show, f.newRequest(f.t.Context(), raw))
	return v.data
}

// compareHealth compares the overview with the pages of all machines.
func (f *randomFleet) compareHealth() {
	f.awaitSame("the overview's health", func() (got, want string) {
		added, shown := make(map[string]bool), make(map[string]bool)
		all, _ := f.readLive(f.showOverview, "").(overview)
		if all.Health.IsPending {
			return "pending", "complete"
		}
		for _, c := range all.Health.Checks {
			for _, name := range c.Wrong {
				added[name+" "+c.ID+" wrong"] = true
			}
			for _, name := range c.Unknown {
				added[name+" "+c.ID+" unknown"] = true
			}
		}

		for _, name := range append([]string{"east", "west"}, f.names...) {
			one, _ := f.readLive(f.showMachine, name).(machinePage)
			for _, c := range one.Health {
				if c.Level == levelWarning || c.Level == levelCritical {
					shown[name+" "+c.ID+" wrong"] = true
				} else if c.Level == levelUnknown && c.ID != "queued" {
					shown[name+" "+c.ID+" unknown"] = true
				}
			}
		}
		return strings.Join(slices.Sorted(maps.Keys(added)), "\n"), strings.Join(slices.Sorted(maps.Keys(shown)), "\n")
	})
}
