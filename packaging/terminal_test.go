package packaging_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// terminal is an interactive bash on a machine. It starts with its first command.
type terminal struct {
	t      *testing.T // owns the shell
	box    *box.Box
	user   string // Root begins in the shared folder, and others at home.
	env    []string
	screen *pty.Terminal // nil: the next command starts a shell

	extraTime time.Duration // A command may take so much longer than usual.
}

// shellPrompt shows the exit status of the last command.
var shellPrompt = regexp.MustCompile(`<<status (\d+)>>`)

func (s *terminal) open(t *testing.T) {
	t.Helper()
	s.screen = pty.Open(s.t)
	cmd := s.box.Command(s.t.Context(), "setsid", "--ctty", "--fork",
		"setpriv", "--reuid="+s.user, "--regid="+s.user, "--init-groups", "bash", "--norc", "--noediting", "-i")
	cmd.Env = append([]string{"PS1=<<status $?>>", "PS2="}, s.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = s.screen.TTY, s.screen.TTY, s.screen.TTY
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	s.t.Cleanup(s.box.Kill) // until then the shell holds the terminal open
	wait.Until(t, "the shell prompts", func() bool { return shellPrompt.MatchString(s.screen.Screen()) })
	s.enter(t, `stty -echo cols 200 rows 50; export -n PS1; cd; [ $UID != 0 ] || cd "$WORK"`, 0, nil, nil)
}

// enter types a command, holds the dialogue, and returns the output with its control sequences. It calls meanwhile, if
// that is not nil, while it waits.
func (s *terminal) enter(t *testing.T, command string, status int, dialogue []string, meanwhile func()) string {
	t.Helper()
	if s.screen == nil {
		s.open(t)
	}
	from, began := len(s.screen.Screen()), time.Now()
	s.screen.Type(command + "\n")
	for read := from; ; time.Sleep(5 * time.Millisecond) {
		all := s.screen.Screen()
		if len(dialogue) > 0 {
			if i := strings.Index(all[read:], dialogue[0]); i >= 0 {
				read += i + len(dialogue[0])
				s.screen.Type(dialogue[1])
				dialogue = dialogue[2:]
			}
		}
		out := strings.ReplaceAll(all[from:], "\r\n", "\n")
		if m := shellPrompt.FindStringSubmatch(out); m != nil {
			t.Logf("%.1f s: %s", time.Since(began).Seconds(), command)
			if m[1] != fmt.Sprint(status) || len(dialogue) > 0 {
				t.Errorf("%s\nwant exit status %d after the dialogue %q:\n%s", command, status, dialogue, out)
			}
			return strings.Replace(out, m[0], "", 1)
		}
		if time.Since(began) > 3*wait.Patience+s.extraTime {
			s.screen.Type(ctrlC)
			s.screen = nil
			t.Errorf("%s\nhangs at the dialogue %q:\n%s", command, dialogue, out)
			return out
		}
		if meanwhile != nil {
			meanwhile()
		}
	}
}
