//go:build system

package systemtest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

const stillWaited = "it has not started, because it still waited for job "

// holdPath starts a download to a path, and returns its job. After release, the file has the line "first".
func (s *site) holdPath(machine, path string) (job string, release func()) {
	asked, released := make(chan struct{}), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		close(asked)
		select {
		case <-released:
			fmt.Fprintln(w, "first")
		case <-s.t.Context().Done():
		}
	}))
	s.t.Cleanup(server.Close)

	job = s.root.do("call " + machine + " file.download " + server.URL + " " + path + " --async").word()
	select {
	case <-asked:
	case <-time.After(wait.Patience):
		s.t.Fatal(wait.TimedOut + "the download has not begun")
	}
	return job, func() { close(released) }
}

func TestFleetChangesToOnePathTakeTurns(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	port := freeport.Address(t, "tcp")
	s.shell("mkdir -m 700 acl srv srv/site site; ln -s site srv/current; echo 1 >site/index; echo secret >env")
	s.write("acl/site.acl", "operator/alice = file.*, copyfile.*, jobs.*\n")
	agent := s.minion("m01", "--config",
		s.write("minion.yaml", fmt.Sprintf("listen: '%s'\nfunc: {enabled: true, acl_dir: %s/acl}\n", port, s.dir)))
	s.await(1)

	s.wantExcludedFileToStopNoDeployment()
	s.wantNoLostEdit(port)
	s.wantWaitsToNameTheirBlocker(agent)

	s.sub(s, "low")
	holder, _ := s.holdPath("low", s.dir+"/low.conf")
	s.root.run("call", "low", "file.write", s.dir+"/low.conf", "x", "--timeout", "4s").tells(stillWaited + holder)
}

func (s *site) wantExcludedFileToStopNoDeployment() {
	to := "m01:" + s.dir + "/srv/site"
	older := s.root.do("copy site " + to + " --delete --exclude-files /.env --at +4s --async").word()
	s.root.do("copy env " + to + "/.env")
	if c := s.root.run("job", "watch", older); !strings.Contains(c.out.String(), "changed: true") {
		s.t.Errorf("the deployment has failed: %s", c.err)
	}
}

// wantNoLostEdit edits one file by orders, by another spelling, and on the Func face at a port.
func (s *site) wantNoLostEdit(port string) {
	alice := s.user("alice", "DOMINION_TOKEN="+s.root.do("operator add alice").word())
	alice.do("login --overlord " + s.address + " --pin " + s.pin + " alice")
	conf := s.write("srv/site/conf", "")
	holder, release := s.holdPath("m01", conf)

	second := s.root.do("call m01 file.append " + conf + " second once=true --async").word()
	third := s.root.do("call m01 file.append " + s.dir + "/srv/current/conf third once=true --async").word()
	s.root.do("call m01 file.read " + conf)
	s.root.do("call m01 file.write " + conf + " x --dry-run")
	s.root.do("call m01 file.write " + conf + ".other x")

	script := funcPython + `s.file.write({"path": sys.argv[4], "content": "x", "dry_run": True})
getattr(s, "async").copyfile.append(sys.argv[4], x.Binary(b"fourth\n"))`
	out, err := exec.CommandContext(s.t.Context(), "python3", "-c", script,
		port, "m01", filepath.Join(alice.home, ".config/dominion/alice"), conf).CombinedOutput()
	if err != nil {
		s.t.Fatalf("python: %v: %s", err, out)
	}
	s.root.sees("audit list --action func.call", "copyfile.append")

	release()
	for _, job := range []string{holder, second, third} {
		s.root.do("job watch " + job)
	}
	s.root.sees("audit list --action func.result", "copyfile.append")
	if got, err := os.ReadFile(conf); string(got) != "first\nsecond\nthird\nfourth\n" {
		s.t.Fatalf("the file has %q, %v; want four lines in their order", got, err)
	}
}

func (s *site) wantWaitsToNameTheirBlocker(agent *daemon) {
	conf := s.dir + "/srv/site/conf"
	holder, release := s.holdPath("m01", conf)
	blocked := stillWaited + holder + " of "

	steps := s.write("steps.yaml", fmt.Sprintf(`
- {call: file.write, with: {path: %[1]s.free, content: x}}
- {call: file.write, with: {path: %[1]s, content: x}, timeout: 1s}
`, conf))
	timeouts := []*command{
		s.root.start("call", "m01", "file.write", conf, "x", "--timeout", "4s"),
		s.root.start("call", "m01", "file.write", conf, "x", "--timeout", "4s", "--private"),
	}
	for _, c := range timeouts {
		c.exits(3).tells("time-out", blocked)
	}
	s.root.run("steps", steps, "m01").exits(3).tells("step 2", blocked)

	cancelled := s.root.do("copy site m01:" + s.dir + "/srv/site --delete --async").word()
	agent.awaitSaid(cancelled)
	s.root.run("job", "cancel", cancelled)
	s.root.run("job", "watch", cancelled).tells("cancelled", blocked)

	release()
	s.root.do("job watch " + holder)
	s.shell(`test "$(cat srv/site/conf)" = first; test -e srv/site/conf.free`)
}

func TestFleetPackagesAndUnitsTakeTurns(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 1)
	b := f.machines[0]
	const untilReleased = "until [ -e /srv/go ]; do sleep 0.1; done"
	inBox(b, `echo "APT::Update::Pre-Invoke {\"$0\";};" >/etc/apt/apt.conf.d/slow; useradd -p x ann
printf '[Service]\nType=oneshot\nExecStart=/bin/sh -c "touch /srv/started; %s"\n' "$0" >/etc/systemd/system/slow.service
ln -s slow.service /etc/systemd/system/alias.service; systemctl daemon-reload`, untilReleased)
	startJob := func(line string) string {
		out := f.start(strings.Fields("m1 " + line + " --async")...)()
		return regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`).FindString(out)
	}

	install, start := startJob("package.install kernel refresh=true"), startJob("service.start slow")
	wait.Until(t, "the unit starts", func() bool { _, err := os.Stat(b.Files + "/started"); return err == nil })
	remove := startJob("package.remove kernel --yes-count 1")
	f.says(f.start("m1", "user.lock", "ann")(), "changed: true", "exit status 0")
	f.says(f.start("m1", "service.stop", "alias.service", "--timeout", "4s")(), stillWaited+start)

	f.release(b)
	for _, job := range []string{install, start, remove} {
		f.says(f.startCommand("job", "watch", job)(), "changed: true", "exit status 0")
	}
	f.says(inBox(b, "dpkg -s kernel 2>&1 || :"), "is not installed")
}
