package policy

import (
	"slices"
	"strings"
	"testing"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/text/nameset"
)

func listAllowed(p *Policy, method string, machines []string) string {
	denied := p.Decide(Request{Who: named("ann"), Timeless: true}, Call{Method: method}, machines).Denied
	return strings.Join(nameset.Of(machines...).Without(nameset.Of(denied...)).List(), " ")
}

func TestLineWithAtCountsOnlyAtOrBelowItsSites(t *testing.T) {
	t.Parallel()
	p := parse(t, `- {operators: ann, at: "east, north", methods: "@admin", targets: "*"}`)
	for path, want := range map[string]bool{
		"": false, "top": false, "west": false, "eastern": false, "east": true, "north": true, "rack east": true,
	} {
		placed := p.Place(strings.Fields(path), "top")
		for method, machine := range map[string]string{"test.ping": "web1", "token.create": Anywhere} {
			if got := placed.Allow(named("ann"), method, machine); got != want {
				t.Errorf("at %q, %s is allowed: %v; want %v", path, method, got, want)
			}
		}
	}
	bound := p.WithGroups(groups).WithHosts(func() nameset.Set { return nameset.Of("east") })
	if got := bound.UnknownGroups(); len(got) != 1 || !strings.Contains(got[0], "at: north, which is no sub-overlord") {
		t.Errorf("the warnings are %q; want one about north", got)
	}
	for _, text := range []string{`""`, `"*"`, `"a,"`, `"@east"`} {
		if _, err := Parse([]byte(`- {operators: ann, methods: "*", targets: "*", at: ` + text + "}")); err == nil {
			t.Errorf("at: %s is accepted", text)
		}
	}
}

func TestLineCoversASitesHostOnlyOnPurpose(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`targets: "*"`:                           "db1 site1 site2 web1",
		`targets: "*", when: '1 < 2'`:            "db1 site1 site2 web1",
		`targets: "*", when: '!has(labels.env)'`: "db1 web1",
		`targets: "*!db1"`:                       "web1",
		`targets: "*!@dbs"`:                      "web1",
		`targets: "site*"`:                       "",
		`targets: "site1,w*"`:                    "site1 web1",
		`targets: "site[1,2]!site2"`:             "site1",
	} {
		p := parse(t, `- {operators: ann, methods: "*", `+keys+"}").WithGroups(groups)
		p = p.WithLabels(func(string) label.Set { return label.Set{} })
		p = p.WithHosts(func() nameset.Set { return nameset.Of("site1", "site2") })
		if got := listAllowed(p, "test.ping", strings.Fields("db1 site1 site2 web1")); got != want {
			t.Errorf("%s covers %q; want %q", keys, got, want)
		}
	}
}

// otherMarks says that the overlords together have db1 and web1 in each group, and that web2 has no record.
type otherMarks []string

func (m otherMarks) ListMachines() []string { return m }

func (otherMarks) FindGroup(string) partial.Group {
	return partial.Group{Members: []string{"db1", "web1"}, Unknown: []string{"web2"}}
}

func (m otherMarks) VisitLabels(visit func(string, label.Set, bool)) {
	for _, name := range m {
		visit(name, map[string]label.Set{"web1": {"env": "prod"}}[name], name != "web2")
	}
}

func TestMarksOfOtherOverlordsOnlyTakeRightsAway(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`targets: "*"`:                           "db1 web1 web2 web3",
		`targets: "@dbs"`:                        "db1",
		`targets: "*!@dbs"`:                      "web3",
		`targets: "*", when: '!has(labels.env)'`: "db1 web3",
		`targets: "*", when: 'has(labels.env)'`:  "",
	} {
		p := parse(t, `- {operators: ann, methods: "*", `+keys+"}").WithGroups(groups)
		p = p.WithLabels(func(string) label.Set { return label.Set{} })
		p = p.WithSites(func(machines []string) Sites { return otherMarks(slices.Sorted(slices.Values(machines))) })
		if got := listAllowed(p, "test.ping", strings.Fields("db1 web1 web2 web3")); got != want {
			t.Errorf("%s covers %q; want %q", keys, got, want)
		}
	}
}
