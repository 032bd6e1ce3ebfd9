//go:build system

package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// shellOf is how a shell is started for a test of completion.
type shellOf struct {
	name  string
	args  []string
	setup string
	needs string // a file that must be there, and the package that brings it
}

func shells() []shellOf {
	return []shellOf{
		{"bash", []string{"--noprofile", "--norc", "-i"}, `PS1='$ '; source <(dominion completion bash)`, "bash"},
		{"zsh", []string{"-f", "-i"}, `PS1='$ '; autoload -U compinit; compinit -u -D; source <(dominion completion zsh)`, "zsh"},
		{"fish", []string{"--no-config", "-i"}, `function fish_prompt; echo '$ '; end; dominion completion fish | source`, "fish"},
	}
}

// shellSession is a shell on a terminal.
type shellSession struct {
	*pty.Terminal
	t *testing.T
}

// wait waits until the shell has shown something that matches, behind what it had shown.
func (s *shellSession) wait(from int, what *regexp.Regexp) []string {
	s.t.Helper()
	var found []string
	wait.Until(s.t, fmt.Sprintf("the shell shows %s", what), func() bool {
		found = what.FindStringSubmatch(s.Screen()[from:])
		return found != nil
	})
	return found
}

// startShell starts a shell on a pseudo-terminal.
func startShell(t *testing.T, sh shellOf, env []string) *shellSession {
	t.Helper()
	path, err := exec.LookPath(sh.name)
	if err != nil {
		t.Skipf("SKIPPED %s is not installed; completion is tried in it: apt-get install %s", sh.name, sh.needs)
	}
	s := &shellSession{Terminal: pty.Open(t), t: t}
	cmd := exec.CommandContext(t.Context(), path, sh.args...)
	cmd.Env, cmd.Dir = env, t.TempDir()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = s.TTY, s.TTY, s.TTY
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
	})
	return s
}

// What is typed with Tab in real shells becomes what is meant.
func TestCompletionInShells(t *testing.T) {
	bin, f := completionFleet(t)
	env := []string{
		"PATH=" + bin + ":/usr/bin:/bin", "HOME=" + t.TempDir(), "TERM=xterm", "LC_ALL=C.UTF-8", "DOMINION_STATE=" + f.State, "GORACE=atexit_sleep_ms=0",
	}
	cases := []struct {
		typed, want string
	}{
		{"dominion statu\t\r", "<status>"},
		{"dominion call d\t test.pi\t\r", "<call><db1><test.ping>"},
		{"dominion call web12\t test.ping\r", "<call><web12><test.ping>"},
		{"dominion call web1,d\t test.ping\r", "<call><web1,db1><test.ping>"},
		{"dominion ping @mi\t\r", "<ping><@mixed>"},
		{"dominion ping @batch/i\t\r", "<ping><@batch/idle>"},
		{"dominion ping @mixed:d\t\r", "<ping><@mixed:db1>"},
		{"dominion ping 'web*,@mi\t'\r", "<ping><web*,@mixed>"},
		{"dominion ping \"d\t\"\r", "<ping><db1>"},
		{"dominion ping '*!d\t'\r", "<ping><*!db1>"},
		{"dominion group sho\t mi\t\r", "<group><show><mixed>"},
		{"dominion call db1 test.add a=1 b\t2\r", "<call><db1><test.add><a=1><b=2>"},
		{"dominion machines --fields name,last\t\r", "<machines><--fields><name,last_seen>"},
		{"dominion machines --sort facts.memory_g\t\r", "<machines><--sort><facts.memory_gb>"},
		{"dominion ping web1 --where 'facts.memory_g\t'\r", "<ping><web1><--where><facts.memory_gb>"},
		{"dominion ping web1 -x d\t\r", "<ping><web1><-x><db1>"},
		{"dominion ping web1 --outp\t jsonl\r", "<ping><web1><--output><jsonl>"},
	}
	for _, sh := range shells() {
		t.Run(sh.name, func(t *testing.T) {
			t.Parallel()
			s := startShell(t, sh, env)
			s.Type(sh.setup + "; echo READY''NOW\r")
			s.wait(0, regexp.MustCompile(`READYNOW`))
			for _, c := range cases {
				from := len(s.Screen())
				typed := c.typed
				if sh.name != "zsh" { // they close the quote behind the only completion
					typed = strings.NewReplacer("\t'", "\t", "\t\"", "\t").Replace(typed)
				}
				s.Type(typed)
				got := s.wait(from, regexp.MustCompile(`ARGS((?:<[^>]*>?[^>]*>)*)\.`))
				if got[1] != c.want {
					t.Errorf("%q becomes %s; want %s", c.typed, got[1], c.want)
				}
			}
		})
	}
}
