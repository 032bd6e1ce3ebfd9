//go:build system

package service

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// A scenario has a value for each of the choices. It describes a chain of units, and one call.
type scenario map[string]string

// choices lists the values of each choice. The first value is the default.
var choices = map[string][]string{
	"units":       {"1", "2", "3"},
	"subject":     {"first", "last", "socket"},
	"name":        {"plain", "instance", "alias"},
	"first-type":  {"simple", "forking", "notify", "oneshot", "target"},
	"other-type":  {"simple", "forking", "notify", "oneshot"},
	"first-state": {"active", "inactive", "failed", "activating"},
	"other-state": {"active", "inactive", "failed", "activating"},
	"relation": {
		"none", "PartOf", "wanted-part", "Requires", "BindsTo", "Wants", "Upholds", "OnFailure", "ReloadPropagatedFrom",
	},
	"order":   {"none", "Before", "After"},
	"starter": {"none", "socket", "timer", "path"},
	"restart": {"no", "always"},
	"kill":    {"control-group", "mixed", "process", "none"},
	"culprit": {"first", "last"}, // the unit that has the next two behaviours
	"stop":    {"clean", "slow", "stop-fails", "deaf", "immortal"},
	"run":     {"good", "failing", "dying", "ignored"},
}

// knownScenarios need more than two choices to meet, so a cover of pairs may lack them.
var knownScenarios = []string{
	"verb=stop stop=stop-fails",
	"verb=stop stop=stop-fails kill=none",
	"verb=stop stop=deaf",
	"verb=stop stop=immortal",
	"verb=stop units=2 relation=PartOf first-type=oneshot first-state=inactive",
	"verb=stop units=2 relation=PartOf first-type=oneshot order=After culprit=last stop=slow",
	"verb=stop units=3 relation=Requires subject=last other-state=inactive",
	"verb=stop starter=socket",
	"verb=stop starter=path",
	"verb=stop starter=socket subject=socket",
	"verb=stop units=2 relation=Upholds subject=last",
	"verb=restart stop=stop-fails kill=none",
	"verb=start units=2 relation=wanted-part first-type=target other-state=inactive",
	"verb=start units=2 relation=Requires name=instance first-state=inactive",
	"verb=reload run=ignored",
	"verb=reload units=2 relation=ReloadPropagatedFrom culprit=last run=failing",
}

func parseScenario(text string) scenario {
	s := scenario{}
	for choice, values := range choices {
		s[choice] = values[0]
	}
	for word := range strings.FieldsSeq(text) {
		choice, value, _ := strings.Cut(word, "=")
		s[choice] = value
	}
	return s
}

// String omits the defaults. parseScenario reads the result.
func (s scenario) String() string {
	words := []string{"verb=" + s["verb"]}
	for _, choice := range slices.Sorted(maps.Keys(choices)) {
		if s[choice] != choices[choice][0] {
			words = append(words, choice+"="+s[choice])
		}
	}
	return strings.Join(words, " ")
}

// generateScenarios covers all pairs of choices twice for each verb: once with all behaviours, and once with only the
// healthy ones, because a fault hides what the other choices would show.
func generateScenarios(random *rand.Rand) (all []scenario) {
	healthy := maps.Clone(choices)
	healthy["stop"] = []string{"clean", "slow"}
	healthy["run"] = []string{"good"}

	for _, verb := range []string{"start", "stop", "restart", "reload"} {
		for _, s := range slices.Concat(coverPairs(random, choices), coverPairs(random, healthy)) {
			s["verb"] = verb
			all = append(all, s)
		}
	}
	return all
}

// coverPairs returns scenarios in which each value of a choice meets each value of every other choice.
func coverPairs(random *rand.Rand, choices map[string][]string) (cover []scenario) {
	type pair [4]string
	names := slices.Sorted(maps.Keys(choices))
	var open []pair
	for i, a := range names {
		for _, b := range names[:i] {
			for _, x := range choices[a] {
				for _, y := range choices[b] {
					open = append(open, pair{a, x, b, y})
				}
			}
		}
	}

	for len(open) > 0 {
		random.Shuffle(len(open), func(i, j int) { open[i], open[j] = open[j], open[i] })
		s := scenario{}
		allows := func(choice, value string) bool { return s[choice] == "" || s[choice] == value }
		for _, p := range open {
			if allows(p[0], p[1]) && allows(p[2], p[3]) {
				s[p[0]] = p[1]
				s[p[2]] = p[3]
			}
		}
		for _, name := range names {
			if s[name] == "" {
				s[name] = choices[name][random.IntN(len(choices[name]))]
			}
		}
		open = slices.DeleteFunc(open, func(p pair) bool { return s[p[0]] == p[1] && s[p[2]] == p[3] })
		cover = append(cover, s)
	}
	return cover
}

// A chain is the units of a scenario under one prefix. Each unit has the scenario's relation to the next one.
type chain struct {
	scenario
	prefix string
}

func (c chain) last() int { return int(c.scenario["units"][0] - '1') }

// index returns the unit that the choice subject or culprit names.
func (c chain) index(choice string) int {
	if c.scenario[choice] == "last" {
		return c.last()
	}
	return 0
}

// get returns a unit's type or state.
func (c chain) get(i int, what string) string {
	if i == 0 {
		return c.scenario["first-"+what]
	}
	return c.scenario["other-"+what]
}

func (c chain) has(choice string, values ...string) bool {
	return slices.Contains(values, c.scenario[choice])
}

func (c chain) dir(i int) string { return fmt.Sprintf("/run/generated/%s-%d", c.prefix, i) }

func (c chain) unitName(i int) string {
	switch {
	case c.get(i, "type") == "target":
		return fmt.Sprintf("%s-%d.target", c.prefix, i)
	case c.has("name", "instance"):
		return fmt.Sprintf("%s-%d@x.service", c.prefix, i)
	}
	return fmt.Sprintf("%s-%d.service", c.prefix, i)
}

// starterName returns the unit that can start the subject, or "".
func (c chain) starterName() string {
	if c.has("starter", "none") || c.get(c.index("subject"), "type") == "target" {
		return ""
	}
	return c.prefix + "." + c.scenario["starter"]
}

func (c chain) stopsSocket() bool {
	return c.has("verb", "stop") && c.has("subject", "socket") && strings.HasSuffix(c.starterName(), ".socket")
}

// calledName returns the name in the call.
func (c chain) calledName() string {
	switch {
	case c.stopsSocket():
		return c.starterName()
	case c.has("name", "alias"):
		return "alias-" + c.unitName(c.index("subject"))
	}
	return c.unitName(c.index("subject"))
}

// formatFiles returns the unit files by their names.
func (c chain) formatFiles() map[string]string {
	files := map[string]string{}
	for i := range c.last() + 1 {
		files[strings.Replace(c.unitName(i), "@x", "@", 1)] = c.formatUnit(i) + c.formatService(i)
	}

	subject := c.index("subject")
	if name := c.starterName(); name != "" {
		files[name] = "[Unit]\nDefaultDependencies=no\n" + map[string]string{
			"socket": "[Socket]\nListenStream=" + c.dir(subject) + "/socket\nService=",
			"timer":  "[Timer]\nOnActiveSec=1d\nUnit=",
			"path":   "[Path]\nPathChanged=" + c.dir(subject) + "/poke\nUnit=",
		}[c.scenario["starter"]] + c.unitName(subject) + "\n"
	}
	return files
}

func (c chain) formatUnit(i int) string {
	text := "[Unit]\nDefaultDependencies=no\nStartLimitIntervalSec=0\nConditionPathExists=!" + c.dir(i) + "/ignored\n"
	relation := c.scenario["relation"]
	if i > 0 && c.has("relation", "PartOf", "wanted-part") {
		text += "PartOf=" + c.unitName(i-1) + "\n"
	}
	if i > 0 && relation == "ReloadPropagatedFrom" {
		text += relation + "=" + c.unitName(i-1) + "\n"
	}
	if i == c.last() {
		return text
	}

	if relation == "wanted-part" {
		text += "Wants=" + c.unitName(i+1) + "\n"
	}
	if c.has("relation", "Requires", "BindsTo", "Wants", "Upholds", "OnFailure") {
		text += relation + "=" + c.unitName(i+1) + "\n"
	}
	if !c.has("order", "none") {
		text += c.scenario["order"] + "=" + c.unitName(i+1) + "\n"
	}
	return text
}

func (c chain) formatService(i int) string {
	kind := c.get(i, "type")
	if kind == "target" {
		return ""
	}

	// Only of nginx can the module know that it has ignored a reload.
	program := "/srv/daemon"
	if c.has("run", "ignored") {
		program = "/srv/nginx"
	}
	command := func(key, word string) string { return fmt.Sprintf("%s=%s %s %s\n", key, program, word, c.dir(i)) }
	text := "[Install]\nWantedBy=multi-user.target\n[Service]\nType=" + kind + "\n" +
		"KillMode=" + c.scenario["kill"] + "\n" +
		command("ExecStartPre", "prepare") + command("ExecReload", "reload") + command("ExecStop", "stop")
	if i == c.index("culprit") && c.has("stop", "deaf", "immortal") {
		text += fmt.Sprintf("TimeoutStopSec=1\nSendSIGKILL=%t\n", c.has("stop", "deaf"))
	}
	if kind == "oneshot" {
		return text + "RemainAfterExit=yes\n" + command("ExecStart", "set-up") + command("ExecStop", "tear-down")
	}

	text += "Restart=" + c.scenario["restart"] + "\nRestartSec=300ms\nRestartPreventExitStatus=9\n"
	if kind == "forking" {
		return text + "PIDFile=" + c.dir(i) + "/pid\n" + command("ExecStart", "fork")
	}
	if kind == "notify" {
		text += "NotifyAccess=all\n"
	}
	return text + command("ExecStart", "run")
}
