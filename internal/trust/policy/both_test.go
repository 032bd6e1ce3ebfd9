package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAndAllowsAndShowsWhatBothDo(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(words ...string) string { return words[random.IntN(len(words))] }
	draw := func() *Policy {
		text := ""
		for range random.IntN(4) {
			text += fmt.Sprintf("- {operators: %q, %s, targets: %q}\n", pick("ann", "*", "bob"),
				pick("methods: '@admin'", "methods: test.ping", "methods: facts.all", "read: facts", "read: '*'"),
				pick("*", "a", "a,b", "*!a"))
		}
		return withSchemas(t, text)
	}

	ann, machines := named("ann"), []string{"a", "b", "c"}
	for range 500 {
		p, q := draw(), draw()
		both := p.And(q, "why")
		for _, m := range machines {
			if want := p.Allow(ann, "test.ping", m) && q.Allow(ann, "test.ping", m); want == slices.Contains(both.AllowAll(ann, "test.ping", machines), m) {
				t.Fatalf("ann may ping %s: want %t by\n%sand\n%s", m, want, p.Text(), q.Text())
			}
			for _, r := range []Reading{Names, BareFacts, Facts, Outputs} {
				if want := p.ViewOf(ann).Has(r, m) && q.ViewOf(ann).Has(r, m); both.ViewOf(ann).Has(r, m) != want {
					t.Fatalf("ann may read %s of %s: want %t by\n%sand\n%s", r, m, want, p.Text(), q.Text())
				}
			}
		}
		if want := p.Allow(ann, "cert.sign", Anywhere) && q.Allow(ann, "cert.sign", Anywhere); both.Allow(ann, "cert.sign", Anywhere) != want {
			t.Fatalf("ann may sign: want %t by\n%sand\n%s", want, p.Text(), q.Text())
		}
	}
}

func TestOperatorReadsOnlyWhatALineGives(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		operator, keys string
		want           Reading
	}{
		{"ann", "", 0},
		{"ann", "methods: '@admin', targets: '*'", Everything},
		{"ann", "methods: '@admin', targets: 'web*'", Names | BareFacts},
		{"ann", "methods: '@admin', read: jobs, targets: '*'", Names | BareFacts | Jobs},
		{"ann", "methods: '@admin', targets: '*', when: 'count < 5'", Names},
		{"ann", "methods: '@admin', targets: '*', roster: required", Names},
		{"ann", "methods: '*', targets: '*'", Names | BareFacts},
		{"ann", "methods: '@read-only', targets: 'web*'", Names | BareFacts},
		{"ann", "methods: facts.all, targets: 'db*'", 0},
		{"ann", "methods: test.ping, targets: '*'", Names},
		{"ann.only.test.ping", "methods: '@admin', targets: '*'", Names},
		{"ann.only.facts.all", "methods: '@admin', targets: '*'", Names | BareFacts},
	} {
		text := "[]"
		if tt.keys != "" {
			text = "- {operators: '*', " + tt.keys + "}"
		}
		if got := listReadable(withSchemas(t, text).ViewOf(named(tt.operator))); got != tt.want {
			t.Errorf("with %s, %s reads %05b; want %05b", text, tt.operator, got, tt.want)
		}
	}

	var none *Policy
	for operator, want := range map[string]Reading{"ann": Everything, "ann.only.check.run": Names} {
		if got := listReadable(none.ViewOf(named(operator))); got != want {
			t.Errorf("without a policy, %s reads %05b; want %05b", operator, got, want)
		}
	}
}

func listReadable(v *View) (all Reading) {
	for _, r := range []Reading{Names, BareFacts, Facts, Jobs, Outputs} {
		if v.Has(r, "web1") {
			all |= r
		}
	}
	return all
}
