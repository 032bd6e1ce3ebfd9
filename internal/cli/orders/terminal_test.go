package orders

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/cli"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// A roll-out asks on the terminal before its next stage.
func TestTerminalConfirms(t *testing.T) {
	f := fleettest.New(t, 2)
	for _, tt := range []struct {
		name, typed string
		code        int
		want        []string
	}{
		{"yes", "what?\nyes\n", cli.ExitOK, []string{"stage 1 of 2 is over; the next has 1 machine and waits for confirmation", "Type yes to begin stage 2, no to cancel the job: ", "Type yes or no: ", "(2):\x1b[0m ok: true"}},
		{"no", "no\n", cli.ExitIncomplete, []string{"m02: cancelled before it was sent"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			term := pty.Open(t)
			term.Type(tt.typed)
			a := cli.NewApp(newProgram(), term.TTY, term.TTY, term.TTY, func(string) string { return "" })
			code := a.Main(t.Context(), []string{"--state", f.State, "call", "m*", "test.ping", "--batch", "1", "--confirm"})
			shown := term.Close()
			if code != tt.code {
				t.Errorf("exit code %d; want %d", code, tt.code)
			}
			for _, w := range tt.want {
				if !strings.Contains(shown, w) {
					t.Errorf("the terminal does not show %q:\n%q", w, shown)
				}
			}
		})
	}
}

// On a terminal output is live, after the name of its machine, and a line of
// Progress is shown and taken away.
func TestTerminal(t *testing.T) {
	f := fleettest.New(t, 2)
	for _, tt := range []struct {
		name string
		args []string
		env  string // a variable that is set to 1
		want []string
		not  []string
	}{
		{"run", []string{"run", "m*", "--shell", "--", `printf "\033[31mred\033[0m\n"`}, "", []string{"\x1b[36mm01:\x1b[0m " + `\x1b[31mred\x1b[0m`, "\x1b[36mm02:\x1b[0m " + `\x1b[31mred\x1b[0m`}, []string{"\x1b[31m", "(2)"}},
		{"errors", []string{"run", "m01", "--shell", "--", "echo oh >&2"}, "", []string{"\x1b[33mm01:\x1b[0m oh"}, nil},
		{"folded", []string{"run", "m*", "--fold", "--", "echo", "x"}, "", []string{"\x1b[1mm[01-02] (2):\x1b[0m x"}, []string{"m01: x"}},
		{"differences", []string{"run", "m*", "--diff", "--shell", "--", `echo a; test $(cat /proc/sys/kernel/random/uuid) && echo $PPID$RANDOM$$`}, "", []string{"differs:", "\x1b[31m-", "\x1b[32m+", "\x1b[36m@@"}, nil},
		{"without colours", []string{"run", "m*", "--fold", "--", "echo", "x"}, "NO_COLOR", []string{"m[01-02] (2): x"}, []string{"\x1b[1m"}},
		{"live without colours", []string{"run", "m*", "--", "echo", "x"}, "NO_COLOR", []string{"m01: x"}, []string{"\x1b[36m"}},
		{"progress", []string{"call", "m*", "test.sleep", "0.5"}, "NO_COLOR", []string{"\r\x1b[K0/2: 0 ok, 2 pending", "\r\x1b[Km[01-02] (2): ok: true"}, nil},
		{"count", []string{"call", "m*", "test.ping", "--where", `name != "m02"`}, "", []string{"matches 1 machine"}, nil},
		{"json", []string{"call", "m*", "test.ping", "-o", "jsonl"}, "", []string{`{"machine":"m01"`}, []string{"\x1b["}},
		{"document", []string{"call", "m*", "test.ping", "-o", "json"}, "", []string{`"machine": "m01"`}, []string{"\x1b["}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			term := pty.Open(t)
			a := cli.NewApp(newProgram(), term.TTY, term.TTY, term.TTY, func(name string) string {
				return map[string]string{tt.env: "1"}[name]
			})
			code := a.Main(t.Context(), append([]string{"--state", f.State}, tt.args...))
			shown := term.Close()
			if code != cli.ExitOK {
				t.Errorf("exit code %d", code)
			}
			for _, w := range tt.want {
				if !strings.Contains(shown, w) {
					t.Errorf("the terminal does not show %q:\n%q", w, shown)
				}
			}
			for _, w := range tt.not {
				if strings.Contains(shown, w) {
					t.Errorf("the terminal shows %q:\n%q", w, shown)
				}
			}
		})
	}
}

const meterScript = `printf 'Go on\033? '; printf '\rcopied 1%%\rcopied 2%%' >&2; exec sleep 600`

func TestUnfinishedLinesAndCtrlCAreShown(t *testing.T) {
	f, term := fleettest.New(t, 1), pty.Open(t)
	a := cli.NewApp(newProgram(), term.TTY, term.TTY, term.TTY, func(string) string { return "1" })
	ended := make(chan int, 1)
	go func() {
		ended <- a.Main(t.Context(), []string{"--state", f.State, "run", "m01", "--shell", "--", meterScript})
	}()
	wait.Until(t, "the prompt and the meter are shown", func() bool {
		return strings.Contains(term.Screen(), `m01: Go on\x1b? `) && strings.Contains(term.Screen(), "m01: copied 2%")
	})
	if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	code := <-ended
	if shown := term.Close(); code != cli.ExitInterrupted || !strings.Contains(shown, "interrupted; cancelled job ") {
		t.Errorf("exit status %d, and the terminal shows %q", code, shown)
	}
}
