//go:build system

package systemtest_test

import (
	"regexp"
	"syscall"
	"testing"

	"dominion/internal/fleettest/box"
	"dominion/internal/fleettest/program"
	"dominion/packaging"
)

// The shipped units of an agent and a sub-overlord run under other names, and restart themselves.
func TestFleetOwnUnit(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	s := startSite(t, binary, 0)
	unit := func(role, name, flags string) string {
		text, err := packaging.Files.ReadFile("systemd/dominion-" + role + ".service")
		if err != nil {
			t.Fatal(err)
		}
		start := "ExecStart=/srv/dominion " + role + " --state /var/lib/" + name + " --name " + name + " --pin " + s.pin + " " + flags
		return regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteralString(string(text), start)
	}
	b := box.New(t, map[string]string{
		"m01.service": unit("minion", "m01", "--overlord "+s.address),
		"mid.service": unit("overlord", "mid", "--listen 127.0.0.1:0 --token-file /srv/token --parent "+s.address),
	})
	_, token := s.token("mid.sub", "--role", "overlord", "--name", "mid")
	b.Copy(binary, "dominion")
	b.Copy(token, "token")
	b.Do("sh", "-ec", "chmod 600 /srv/token; systemctl start m01 mid")
	s.await(2)
	sleeping := func(seconds, want string) {
		t.Helper()
		s.until(want+" processes sleep "+seconds, func() bool {
			count, _ := b.Command(t.Context(), "pgrep", "-cfx", "sleep "+seconds).Output() // it fails when it counts 0
			return string(count) == want+"\n"
		})
	}

	s.root.run("run", "m01,mid", "--shell", "--", "exec >/dev/null 2>&1; nohup sleep 7771 & setsid -f sh -c 'sleep 7771; :'").exits(0)
	s.root.run("run", "m01,mid", "--shell", "--", "nohup sh -c 'until [ -e /srv/write ]; do sleep 0.1; done; echo a && echo b >&2 && sleep 7774' &").exits(0)
	cancelled := s.root.start("run", "m01,mid", "--shell", "--", "setsid -f sleep 7772; sleep 7772")
	sleeping("7772", "4")
	cancelled.signal(syscall.SIGINT)
	sleeping("7772", "0")

	for _, name := range []string{"m01", "mid"} {
		before := b.Do("systemctl", "show", "-p", "InvocationID", name)
		s.root.run("call", name, "service.restart", name).exits(0).prints("changed: true", "active: active")
		if b.Do("systemctl", "show", "-p", "InvocationID", name) == before {
			t.Errorf("%s answered before its restart", name)
		}
		s.root.run("call", name, "service.stop", name).exits(0).prints("changed: true")
	}
	b.Do("sh", "-ec", "systemctl stop m01 mid; systemctl start m01 mid")
	s.await(2)

	s.root.run("run", "m01,mid", "--async", "--", "sleep", "7773").exits(0)
	sleeping("7773", "2")
	b.Do("systemctl", "kill", "--kill-who=main", "--signal=KILL", "m01", "mid")
	sleeping("7773", "0")

	sleeping("7771", "4")
	b.Do("touch", "/srv/write") // the agent that read their output is gone
	sleeping("7774", "2")
	b.Do("systemctl", "stop", "dominion-*.scope")
	sleeping("7771", "0")
}
