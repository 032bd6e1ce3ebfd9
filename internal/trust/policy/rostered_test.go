package policy

import (
	"errors"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func parseRosterLines(t *testing.T, text string) *Policy {
	t.Helper()
	var lines []yaml.Node
	if err := yaml.Unmarshal([]byte(text), &lines); err != nil {
		t.Fatal(err)
	}
	p, err := ParseRoster([]*yaml.Node{&lines[0], &lines[1]}, &Members{People: []string{"alice", "bot"}})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestLineWithTheKeyRosterCountsOnlyWhileTheRosterLimitsItsOperator(t *testing.T) {
	t.Parallel()
	const (
		asks     = "- {operators: bot, methods: '*', targets: '*', approvals: 1}\n"
		others   = "- {operators: alice, methods: '*', targets: '*'}\n"
		everyone = "- {operators: '*', methods: 'command.*', targets: 'dev*'}\n"
	)
	for _, c := range []struct{ key, roster, who, gap string }{
		{"required", asks + others, "bot", ""},
		{"approvals", asks + others, "bot", ""},
		{"required", asks + everyone, "bot", ""},
		{"approvals", asks + everyone, "bot", "roster line 2 lets bot call it without approval"},
		{"required", asks + others, "leaver", "leaver is not in the roster"},
		{"approvals", asks + others, "leaver", "leaver is not in the roster"},
		{"required", others + others, "bot", "no roster line requires approvals"},
		{"required", "none", "bot", "the overlord has no roster"},
		{"required", "on a machine", "bot", "works only on an overlord"},
	} {
		p := parse(t, `- {operators: "*", methods: test.ping, targets: "*"}
- {operators: "*", methods: command.run, targets: "*", roster: `+c.key+"}")
		if c.roster == "none" {
			p = p.WithRoster(func() *Policy { return nil })
		} else if c.roster != "on a machine" {
			p = p.WithRoster(func() *Policy { return parseRosterLines(t, c.roster) })
		}

		who, want := named(c.who), c.gap == ""
		if p.Allow(who, "command.run", "web1") != want || p.Somewhere(who, "command.run") != want {
			t.Errorf("%+v: commands are allowed: %t; want %t", c, !want, want)
		}
		if got := p.Explain(who, "command.run"); !strings.HasSuffix(got, c.gap) || (got == "") != want {
			t.Errorf("%+v: the operator is told %q", c, got)
		}
		isIdle := c.roster == "none" || c.roster == others+others
		if got := p.DescribeIdleLines(); (got != "") != isIdle || isIdle && !strings.Contains(got, "(line 2), because "+c.gap) {
			t.Errorf("%+v: status would say %q", c, got)
		}
		if !p.Allow(who, "test.ping", "web1") || p.Explain(who, "file.write") != "" || len(p.ListLinesOf(who)) != 2 {
			t.Errorf("%+v: the key affects other methods, or hides a line", c)
		}
	}
}

func TestMachineWarnsOfALineWithTheKeyRoster(t *testing.T) {
	t.Parallel()
	got := parse(t, `- {operators: "*", methods: "*", targets: "*", roster: required}`).LinesWithLabels()
	if len(got) != 1 || !strings.Contains(got[0], "line 1 allows nothing") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestKeyRosterHasTwoValuesAndNeedsMethods(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		`methods: "*", targets: "*", roster: optional`, `methods: "*", targets: "*", roster: true`,
		`methods: "*", targets: "*", roster: ""`, `login: 1h, roster: required`, `read: "*", targets: "*", roster: required`,
	} {
		if _, err := Parse([]byte("- {operators: bot, " + line + "}")); !errors.Is(err, ErrPolicy) {
			t.Errorf("%s gives %v; want a refusal", line, err)
		}
	}
}
