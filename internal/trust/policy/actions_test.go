package policy

import (
	"strings"
	"testing"
)

func TestOlderPolicyDoesNotGainAlertsByItsPrefix(t *testing.T) {
	t.Parallel()
	p := parse(t, `
- {operators: ann, methods: "overlord.*", targets: "*"}
- {operators: bob, methods: "overlord.alerts", targets: "*"}`)
	alerts := AlertsSet.Name
	if !p.Allow(named("ann"), "overlord.add", "") || p.Allow(named("ann"), alerts, "") || !p.Allow(named("bob"), alerts, "") {
		t.Error("only a line that spells the action out may allow it")
	}
	const want = `line 2, "overlord.*" does not include it: add overlord.alerts`
	if got := p.Explain(named("ann"), alerts); !strings.Contains(got, want) {
		t.Errorf("Explain = %q; want %q", got, want)
	}
}

func TestPowerComesFromTheTableOrElseFromTheEffect(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		method    string
		onlyReads bool
		want      Power
	}{
		{"command.run", false, Root},
		{"func.getfile_getchunk", true, Secrets},
		{"func.unlisted", true, Look},
		{"func.unlisted", false, Root},
		{"site.unlisted", true, ""},
	} {
		if got := PowerOf(tt.method, tt.onlyReads); got != tt.want {
			t.Errorf("PowerOf(%s, %t) = %q; want %q", tt.method, tt.onlyReads, got, tt.want)
		}
	}
}
