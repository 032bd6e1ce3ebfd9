package orders

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

func TestStatesOnTerminalsAndInPipes(t *testing.T) {
	cfg := fleettest.Config()
	cfg.Presence.After = settings.Duration(time.Second)
	fleet := fleettest.Start(t, cfg)
	fleet.Enrol("m01", minion.Config{})
	stopped := fleet.Enrol("m02", minion.Config{})
	fleet.Await(2)
	if err := stopped.Stop(); err != nil {
		t.Fatal(err)
	}

	f := &fakeOverlord{state: fleet.State} // Only its way to run a command is used.
	pipe := func(line string) string {
		_, out, _ := f.at(t, nil, strings.Fields(line)...)
		return out
	}
	wideTerminal := func(a *cli.App) {
		onTerminal(a)
		a.OutWidth = func() int { return 200 }
	}
	fleet.Until("the machine has its event", func() bool { return strings.Contains(pipe("events"), "m02") })
	closed := strings.TrimSpace(pipe("call m* test.ping --async"))
	pipe("job watch " + closed)
	open := strings.TrimSpace(pipe("call m02 test.ping --async --wait-for 1h"))

	released := regexp.MustCompile(
		`(?i)\b(connected|alive|lost|away|silent|unreachable|session|open|awaited|incomplete)\b`)
	for _, tt := range []struct{ line, shown, piped string }{
		{"machines", `m01 +online .*\nm02 +offline `, `m01 +connected .*\nm02 +lost `},
		{"machines --state online", `NOTE\nm01 +online .*\n$`, `NOTE\nm01 +connected .*\n$`},
		{"machines --state connected", `NOTE\nm01 +online .*\n$`, `NOTE\nm01 +connected .*\n$`},
		{"machines --state offline", `NOTE\nm02 +offline `, `NOTE\nm02 +lost `},
		{"machines --state lost", `NOTE\nm02 +offline `, `NOTE\nm02 +lost `},
		{"machines --state unknown", `NOTE\n$`, `NOTE\n$`},
		{"status", `(?s)1 online of 2.*OFFLINE +m02`, `(?s)1 connected of 2.*AWAY +m02`},
		{"ping m*", `(?s)m01: online, .*1 of 2 machines offline: m02: offline since `, `m01: alive, `},
		{"call m* test.ping", `1 of 2 machines offline: m02: offline since `, `m01: ok: true`},
		{"events", `m02 +offline +offline since `, `m02 +away +away since `},
		{"job list m02", `failed, 1 ok, 1 no response +no response`, `incomplete, .* 1 unreachable +unreachable`},
		{"job list --running", `ARGUMENTS\n.* running, 0 of 1.*\n$`, `ARGUMENTS\n.* open, 0 of 1.*\n$`},
		{"job show " + closed, `state +failed, 1 ok, 1 no response`, `state +incomplete, 1 answered, 1 unreachable`},
		{"job results " + closed, `m02: offline since `, `m01: ok: true`},
		{"job results " + open, `still running, and is waiting for 1 of 1 machine: m02`, `^$`},
	} {
		_, out, errs := f.at(t, wideTerminal, strings.Fields(tt.line)...)
		if shown := out + errs; !regexp.MustCompile(tt.shown).MatchString(shown) || released.MatchString(shown) {
			t.Errorf("dominion %s on a terminal; want %q, and no released word:\n%s", tt.line, tt.shown, shown)
		}
		if piped := pipe(tt.line); !regexp.MustCompile(tt.piped).MatchString(piped) {
			t.Errorf("dominion %s in a pipe; want %q:\n%s", tt.line, tt.piped, piped)
		}
	}

	_, out, _ := f.at(t, wideTerminal, "job", "results", closed, "-o", "jsonl")
	if want := `"status":"unreachable","reason":"no session: away since `; !strings.Contains(out, want) {
		t.Errorf("JSON on a terminal lacks %s:\n%s", want, out)
	}
}
