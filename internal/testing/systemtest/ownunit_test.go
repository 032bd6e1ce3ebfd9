//go:build system

package systemtest_test

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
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
		start += " --config /srv/" + name + ".yaml"
		return regexp.MustCompile(`ExecStart=.*`).ReplaceAllLiteralString(string(text), start)
	}
	b := box.New(t, map[string]string{
		"m01.service": unit("minion", "m01", "--overlord "+s.address),
		"mid.service": unit("overlord", "mid", "--listen 127.0.0.1:0 --token-file /srv/token --parent "+s.address),
	})
	_, token := s.token("mid.sub", "--role", "overlord", "--name", "mid")
	b.Copy(binary, "dominion")
	b.Copy(token, "token")
	b.Do("sh", "-ec", "chmod 600 /srv/token; touch /srv/m01.yaml /srv/mid.yaml; systemctl start m01 mid")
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

	wantNoRestartIntoBrokenFile(s, b)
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

// wantNoRestartIntoBrokenFile breaks the configurations of m01 and mid, tries each way to restart, and fixes them.
func wantNoRestartIntoBrokenFile(s *site, b *box.Box) {
	const problem = "would not come back after a restart"
	before := b.Do("systemctl", "show", "-p", "InvocationID", "m01", "mid")
	s.root.ends(3, "call mid file.write --dry-run /srv/mid.yaml content=x").tells(problem, "/srv/mid.yaml")
	for key, value := range map[string]string{
		"metrics_listen": "192.0.2.99:9100", "store": "postgres://127.0.0.1:1/other", "parent_proxy": "http://127.0.0.1:1",
	} {
		s.root.run("call", "mid", "file.write", "--dry-run", "/srv/mid.yaml", "content="+key+": "+value).
			exits(3).tells(problem)
	}
	s.root.run("call", "mid", "file.write", "--dry-run", "/srv/mid.yaml", "content=log_level: debug").exits(0)
	appended := s.root.run("call", "m01", "file.append", "/srv/m01.yaml", "content=module_push: true").exits(3)
	copied := s.root.run("copy", s.write("typo.yaml", "module_push: true"), "mid:/srv/mid.yaml").exits(3)

	for _, line := range []string{
		"call m01 service.restart m01 --dry-run",
		"call m01 service.restart m01",
		"call mid service.restart mid",
		"call m01 reboot.now --dry-run",
		"run m01 -- systemctl try-restart m01",
	} {
		s.root.run(strings.Fields(line)...).exits(3).tells(problem, "module_push")
	}
	steps := s.write("restart.yaml", "- {call: service.restart, with: {name: m01}}")
	s.root.run("steps", steps, "m01").exits(3).prints(problem, "module_push")
	s.root.do("func m01 call service restart m01").prints(": 1")
	appended.prints(problem, "module_push")
	copied.prints(problem, "module_push")
	s.root.sees("status", "the agent of m01 "+problem)
	s.root.do("call m01 file.write /srv/other content=x").lacks(problem)
	s.root.ends(2, "run m01 --shell -- false && echo >minion.yaml && systemctl restart dominion-minion; true").
		tells("likely mistake")

	// After a package upgrade, the installed program decides.
	b.Do("sh", "-ec", "cp /srv/dominion /srv/next; mv /srv/next /srv/dominion")
	s.root.run("call", "m01", "service.restart", "m01").exits(3).tells("the installed program rejects")
	if b.Do("systemctl", "show", "-p", "InvocationID", "m01", "mid") != before {
		s.t.Error("a unit has restarted")
	}

	s.root.do("run m01 -- truncate -s0 /srv/m01.yaml /srv/mid.yaml")
	s.until("the event closes", func() bool { return !strings.Contains(s.root.do("status").out.String(), problem) })
}
