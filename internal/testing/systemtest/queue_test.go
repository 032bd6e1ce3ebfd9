//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// forEachLevel runs a test for a machine of the top overlord, and for one of a sub-overlord. home is its overlord.
func forEachLevel(t *testing.T, test func(t *testing.T, top, home *site, machine string)) {
	t.Parallel()
	for _, machine := range []string{"m01", "low-1"} {
		t.Run(machine, func(t *testing.T) {
			t.Parallel()
			top := startSite(t, program.Today(t), 0)
			home := top
			if machine == "low-1" {
				home = top.sub(top, "low")
			}
			test(t, top, home, machine)
		})
	}
}

func TestFleetQueuedCallsUndoNoNewerOnes(t *testing.T) {
	forEachLevel(t, func(t *testing.T, s, home *site, machine string) {
		b := home.startBox(machine)
		const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
		b.Do("sh", "-ec", `for u in ann bob eve; do useradd -m -p x -d /srv/$u $u; done
printf '[Service]\nExecStart=/bin/sleep 1000\n' >/etc/systemd/system/app.service
ln -s app.service /etc/systemd/system/alias.service; systemctl daemon-reload
install -D -m 644 /dev/null /etc/ssh/sshd_config
install -d -m 700 -o bob /srv/bob/.ssh; systemctl stop boot-minion.service`)
		home.await(0)
		s.root.do("map build")

		w, call := s.newLateWork(machine), "call "+machine+" "
		w.give("run "+machine+" --timeout 1h --shell", "--", "until [ -e /srv/go ]; do sleep 0.1; done")
		w.give(call+"user.key_add ann", key)
		w.give(call+"file.write /srv/bob/.ssh/authorized_keys", key+"\n")
		w.give(call + "service.start alias")
		b.Do("systemctl", "start", "boot-minion.service")
		s.root.sees("job show "+w.jobs[1], "waits for job "+w.jobs[0])

		call += "--delegate "
		changes := [][]string{{"user.key_remove", "ann", key}, {"user.key_remove", "bob", key}, {"service.stop", "app"}}
		var refused []*command
		for _, change := range changes {
			refused = append(refused, s.root.start(append(strings.Fields(call+"--timeout 10s"), change...)...))
		}
		s.root.do(call + "user.lock eve --timeout 20s")
		s.root.do("run --delegate " + machine + " -- true").tells("it ran before job " + w.jobs[1])
		for i, c := range refused {
			c.exits(3).tells(stillWaited+w.jobs[1+i], "cancel that job")
		}

		for _, change := range changes {
			w.jobs = append(w.jobs, s.root.do(call+"--async --timeout 20m", change...).word())
		}
		b.Do("touch", "/srv/go")
		w.await()
		const look = "cat /srv/ann/.ssh/authorized_keys /srv/bob/.ssh/authorized_keys; systemctl is-active app || :"
		if got := strings.TrimSpace(b.Do("sh", "-ec", look)); got != "inactive" {
			t.Errorf("the files of keys and the service are %q; want no key, and inactive", got)
		}
	})
}

func TestFleetFuncCallWaitsForRelatedLateWork(t *testing.T) {
	t.Parallel()
	s, port := startSite(t, program.Today(t), 0), freeport.Address(t, "tcp")
	s.away("m01")
	s.root.do("map build")
	s.shell("mkdir -m 700 acl")
	s.write("acl/site.acl", "operator/alice = file.*, copyfile.*, jobs.*\n")
	alice := s.user("alice", "DOMINION_TOKEN="+s.root.do("operator add alice").word())
	alice.do("login --overlord " + s.address + " --pin " + s.pin + " alice")

	w := s.newLateWork("m01")
	w.give("run m01 --timeout 1h --shell", "--", "until [ -e "+w.dir+"/go ]; do sleep 0.1; done; sleep 1")
	w.give("call m01 file.write " + w.dir + "/conf old")
	s.minion("m01", "--config",
		s.write("minion.yaml", fmt.Sprintf("listen: '%s'\nfunc: {enabled: true, acl_dir: %s/acl}\n", port, s.dir)))
	s.root.sees("job show "+w.jobs[1], "waits for job "+w.jobs[0])

	script := funcPython + `s.file.write({"path": sys.argv[4] + "/go", "content": "x"})
s.file.write({"path": sys.argv[4] + "/conf", "content": "new"})`
	out, err := exec.CommandContext(t.Context(), "python3", "-c", script,
		port, "m01", filepath.Join(alice.home, ".config/dominion/alice"), w.dir).CombinedOutput()
	if err != nil {
		t.Fatalf("python: %v: %s", err, out)
	}
	w.await()
	w.want("conf", "new")
}

func TestFleetSchedulesRunSideBySideDuringLateWork(t *testing.T) {
	forEachLevel(t, func(t *testing.T, s, home *site, machine string) {
		agent := home.minion(machine)
		home.await(1)
		s.root.do("map build")
		w := s.newLateWork(machine)
		for i := range 3 {
			script := fmt.Sprintf("cd %s; printf + >>log; sleep 5; printf - >>log # %d", w.dir, i)
			s.root.do(fmt.Sprintf("schedule set s%d %s --every 10s --spread 0s --shell --", i, machine), script)
		}
		agent.stop()
		stopped := time.Now()
		w.give("run "+machine+" --timeout 1h --shell", "--", "until [ -e "+w.dir+"/go ]; do sleep 0.1; done")
		s.until("a run is missed", func() bool { return time.Since(stopped) > 12*time.Second })
		s.write(machine+".files/log", "")

		home.minion(machine)
		home.await(1)
		s.root.do("run --delegate " + machine + " --wait-for 20s -- true").tells("it ran")
		s.until("the three schedules run at once", func() bool {
			log, _ := os.ReadFile(w.dir + "/log") // A failed read is repeated.
			return strings.Contains(string(log), "+++---")
		})
		s.root.do("call --delegate " + machine + " file.write " + w.dir + "/go x").within(2 * time.Second)
		w.await()
	})
}

func TestFleetListThatHasWaitedGetsItsWholeTimeout(t *testing.T) {
	forEachLevel(t, func(t *testing.T, s, home *site, machine string) {
		home.minion(machine)
		home.await(1)
		s.root.do("map build")
		w := s.newLateWork(machine)
		give := func(word, cleanup string) string {
			const format = "- run: 'cd %s; printf %s >>log; sleep 16; printf . >>log'\n- {run: %s, always: true}\n"
			list := s.write(word+".yaml", fmt.Sprintf(format, w.dir, word, cleanup))
			return s.root.do("steps --delegate --async --timeout 28s " + list + " " + machine).word()
		}

		w.jobs = append(w.jobs, give("a", "[echo, undrain]"))
		s.root.sees("run --delegate "+machine+" -- ls "+w.dir, "log")
		w.jobs = append(w.jobs, give("b", "echo undrain"))
		w.await()
		w.want("log", "a.b.")
	})
}

func TestFleetRebootThatHasWaitedGetsItsWholeTimeout(t *testing.T) {
	forEachLevel(t, func(t *testing.T, s, home *site, machine string) {
		m := rebootSite{home, home.startBox(machine)}
		s.root.do("map build")
		const work = "touch /run/reboot-required; echo work >/srv/ledger; sleep 25"
		s.root.do("run --delegate --async "+machine+" --shell --", work)
		s.until("the work runs", func() bool { return m.readLedger() == "work" })

		const line = " reboot.now if_wanted=true wait=true --timeout 30s --delegate --yes-count 1"
		job, given := s.root.do("call --async "+machine+line).word(), time.Now()
		s.until("the first timeout has passed", func() bool { return time.Since(given) > 31*time.Second })
		m.bootAgain()
		s.root.do("job watch " + job).prints("back: true")
	})
}
