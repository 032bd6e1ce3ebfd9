package policy_test

import (
	"strings"
	"testing"

	"dominion/internal/trust/policy"
	"dominion/module"
)

func allowing(t *testing.T, methods string) *policy.Policy {
	t.Helper()
	p, err := policy.Parse([]byte(`- {operators: alice, methods: "` + methods + `", targets: "*"}`))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestUnknownNamesTheNearestMethod(t *testing.T) {
	known := []module.Schema{{Name: "service.list"}, {Name: "service.stop"}}
	for methods, want := range map[string]string{
		"*,service.*,service.l*,cert.*,overlord.add,site.any": "",
		"service.stop,service.lst":                            "did you mean service.list?",
		"servce.*":                                            "did you mean service.*?",
		"service":                                             "did you mean service.*?",
		"token.craete":                                        "did you mean token.create?",
		"*.sign":                                              "matches no known",
		"zzzzzz.q":                                            "dominion modules",
	} {
		got := strings.Join(allowing(t, methods).Unknown(known, []string{"site"}), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("Unknown(%s) = %q; want %q", methods, got, want)
		}
	}
}

func TestExplainSaysWhatTheStarLeavesOut(t *testing.T) {
	for _, tt := range []struct {
		methods, operator, action string
		explained                 bool
	}{
		{"*", "alice", "operator.add", true},
		{"*", "bob", "operator.add", false},
		{"*", "alice", "service.stop", false},
		{"service.*", "alice", "operator.add", false},
		{"*,operator.*", "alice", "operator.add", false},
	} {
		got := allowing(t, tt.methods).Explain(policy.Subject{Name: tt.operator}, tt.action)
		if strings.Contains(got, `"*" does not include the administrative`) != tt.explained {
			t.Errorf("%+v: Explain = %q", tt, got)
		}
	}
}
