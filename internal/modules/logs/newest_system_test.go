//go:build system

package logs

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
	"dominion/module"
)

// TestFleetNewestEntries compares combinations of filters with the end of journalctl's whole output.
func TestFleetNewestEntries(t *testing.T) {
	if !box.Inside() {
		box.EachDebian(t, func(_ *testing.T, b *box.Box) { b.DoTest("TestFleetNewestEntries") })
		return
	}
	shell(t, `systemd-run --wait -u talk -p SyslogIdentifier=talk sh -c 'for i in 1 2 3 4 5; do echo "<3>bad $$i"; echo "good $$i"; done; sleep 0.2'
		systemd-run --wait -u other -p SyslogIdentifier=talk sh -c 'echo "<3>bad 6"; for i in 1 2 3 4; do echo noise; done'
		printf 'MESSAGE=bad first\nMESSAGE=second\nPRIORITY=3\nSYSLOG_IDENTIFIER=talk\n' | logger --journald`)
	wait.Until(t, "the journal has the entries", func() bool {
		return len(entries(shell(t, "journalctl --sync; journalctl -q -o short-iso -t talk"))) == 16
	})
	for bits := 0; bits < 1<<6; bits += night.Or(5, 1) {
		in := JournalIn{Priority: "debug", Lines: []int{3, 1000, 1}[bits%3]}
		oracle := "journalctl -q -o short-iso"
		for i, set := range []func() string{
			func() string { in.Unit = "talk"; return " -u talk" },
			func() string { in.Identifier = "talk"; return " -t talk" },
			func() string { in.Priority = "err"; return " -p err" },
			func() string { in.Grep = "bad"; return " -g bad" },
			func() string { in.Since = time.Hour; return " --since -1h" },
			func() string { in.Boot = true; return " -b" },
		} {
			if bits>>i&1 == 1 {
				oracle += set()
			}
		}
		wait.Until(t, "the journal is quiet", func() bool {
			all := entries(shell(t, oracle))
			got, err := here.journal(t.Context(), nil, in)
			if !slices.Equal(all, entries(shell(t, oracle))) {
				return false
			}
			want := strings.Join(all[max(0, len(all)-in.Lines):], "")
			if err != nil || string(got.Text) != want {
				t.Fatalf("journal(%+v) = %v\n%s\nwant\n%s", in, err, got.Text, want)
			}
			if isCut := (in.Since > 0 || in.Boot) && len(all) > in.Lines; isCut != (got.Warning != "") {
				t.Errorf("journal(%+v) of %d entries has the warning %q", in, len(all), got.Warning)
			}
			if in.Identifier != "" {
				follows(t, in, want)
			}
			return true
		})
	}
	follows(t, JournalIn{Identifier: "talk", Priority: "debug"}, "")
}

// follows checks that following begins with the old entries in want. If there are none, it logs new ones.
func follows(t *testing.T, in JournalIn, want string) {
	t.Helper()
	in.Follow = wait.Patience
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for want == "" && ctx.Err() == nil {
			_ = exec.CommandContext(ctx, "logger", "-t", "talk", "later").Run()
		}
	}()
	got, _ := here.journal(ctx, &module.Env{Stdout: &cancelAfter{len(want), cancel}}, in)
	if first, _, _ := strings.Cut(string(got.Text), "\n"); want != "" && string(got.Text) != want || want == "" && !strings.HasSuffix(first, "later") {
		t.Fatalf("journal(%+v) =\n%s\nwant\n%s", in, got.Text, want)
	}
}

// cancelAfter ends a call when a number of bytes have arrived.
type cancelAfter struct {
	left   int
	cancel func()
}

func (c *cancelAfter) Write(p []byte) (int, error) {
	if c.left -= len(p); c.left <= 0 {
		c.cancel()
	}
	return len(p), nil
}

// entries splits journalctl's output at the lines that begin with a date.
func entries(text string) (all []string) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "2") {
			all = append(all, "")
		}
		all[len(all)-1] += line
	}
	return all
}

func shell(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}
