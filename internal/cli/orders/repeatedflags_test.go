package orders

import (
	"strings"
	"testing"

	"dominion/internal/cli"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/pty"
)

func TestRepeatedExclude(t *testing.T) {
	f := fleettest.New(t, 3)
	term := pty.Open(t)
	a := cli.NewApp(newProgram(), term.TTY, term.TTY, term.TTY, func(string) string { return "" })
	code := a.Main(t.Context(), []string{"--state", f.State, "ping", "m*", "-x", "m01", "--exclude", "m03", "-o", "jsonl"})
	if shown := term.Close(); code != cli.ExitOK || !strings.Contains(shown, `"m02"`) || strings.Contains(shown, "m01") || strings.Contains(shown, "m03") {
		t.Errorf("exit status %d, shown %q; want only m02", code, shown)
	}
}

func TestRepeatedFiltersAreRefused(t *testing.T) {
	f := newFake(t, "web1")
	for line, want := range map[string]string{
		"call web1 fake.look --where true --where false": `is already set to "true"`,
		"call web1 fake.look --sample 1 --sample 2":      `is already set to "1"`,
		"call web1 fake.look -x a -x b!c":                "use a single target",
		"job list --operator a --operator b":             `is already set to "a"`,
		"job list --method a --method b":                 `is already set to "a"`,
		"audit list --operator a --operator b":           `is already set to "a"`,
		"audit list --grep a --grep b":                   `is already set to "a"`,
		"audit list --action a --action b":               `is already set to "a"`,
	} {
		if code, _, errs := f.at(t, nil, strings.Fields(line)...); code != cli.ExitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: exit status %d, said %q; want %d, %q", line, code, errs, cli.ExitUsage, want)
		}
	}
	if len(f.orders) != 0 {
		t.Errorf("%d orders were sent", len(f.orders))
	}
}
