//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// A machine with systemd is restarted by an order that waits for it: the job
// ends when it is back, answered by the machine itself.
func TestFleetReboot(t *testing.T) {
	t.Parallel()
	s := startRebootSite(t)
	b := s.box

	type answer struct {
		Changed, Back bool
		BootID        string `json:"boot_id"`
		Planned       string
	}
	ask := func(args ...string) answer {
		t.Helper()
		a := s.root.run(append([]string{"call", "m01"}, append(args, "-o", "json")...)...).exits(0).account("m01")
		var got answer
		if err := json.Unmarshal(a.Results[0].Result, &got); err != nil {
			t.Fatalf("%s: %v", a.Results[0].Result, err)
		}
		return got
	}
	before := ask("reboot.status")
	if before.BootID != strings.TrimSpace(b.Do("cat", "/proc/sys/kernel/random/boot_id")) || before.Planned != "" {
		t.Errorf("before: %+v", before)
	}
	if got := ask("reboot.now", "delay=1h", "dry_run=true", "--yes-count=1"); !got.Changed || ask("reboot.status").Planned != "" {
		t.Errorf("dry run: %+v, and then %+v", got, ask("reboot.status"))
	}
	if got := ask("reboot.now", "delay=1h", "message=soon", "--yes-count=1"); !got.Changed || got.Back || ask("reboot.status").Planned != "reboot" {
		t.Errorf("planned: %+v, and then %+v", got, ask("reboot.status"))
	}
	if got := ask("reboot.cancel"); !got.Changed || ask("reboot.status").Planned != "" || ask("reboot.cancel").Changed {
		t.Errorf("cancelled: %+v, and then %+v", got, ask("reboot.status"))
	}

	c := s.root.start("call", "m01", "reboot.now", "delay=3s", "wait=true", "-o", "json", "--yes-count=1")
	s.until("the restart is planned", func() bool { return ask("reboot.status").Planned == "reboot" })
	b.Do("systemctl", "restart", "boot-minion.service") // the agent alone: the call goes on
	select {
	case <-b.Ended():
	case <-time.After(time.Minute):
		t.Fatal("the machine does not go down")
	}
	select {
	case <-c.done:
		t.Errorf("the call ended before the machine was back: %s", c.out)
	default:
	}
	b.Boot()
	a := c.exits(0).account("m01")
	var got answer
	if err := json.Unmarshal(a.Results[0].Result, &got); err != nil || !got.Back || !got.Changed || got.BootID == before.BootID || got.BootID != ask("reboot.status").BootID {
		t.Errorf("back: %s, %v; before it was boot %s", a.Results[0].Result, err, before.BootID)
	}
	s.accounted(a.Job, "answered", "m01")
	s.root.run("audit", "verify", "--fleet").exits(0)
}

// rebootSite has one machine with systemd, m01.
type rebootSite struct {
	*site
	box *box.Box
}

// startJob gives an order without waiting for it, and returns the job's id.
func (s rebootSite) startJob(line string) string {
	s.t.Helper()
	return strings.Fields(s.root.do(line + " --async --quiet").word())[0]
}

// startList starts steps that drain the machine, reboot it, and undrain it.
func (s rebootSite) startList(with, timeout string) *command {
	s.t.Helper()
	file := filepath.Join(s.dir, "reboot.yaml")
	text := "[{run: 'echo drain >>/srv/ledger'}, {call: reboot.now, with: {wait: true, " + with + "}," +
		" timeout: " + timeout + "}, {run: 'echo undrain >>/srv/ledger', always: true}]"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return s.root.start("steps", file, "m01", "--yes-count=1", "-o", "json")
}

func (s rebootSite) awaitPlan() {
	s.t.Helper()
	s.until("the restart is planned", func() bool {
		return strings.Contains(s.root.do("call m01 reboot.status").word(), "planned: reboot")
	})
}

func (s rebootSite) readLedger() string {
	text, _ := os.ReadFile(s.box.Files + "/ledger") // It is missing at first.
	return strings.Join(strings.Fields(string(text)), " ")
}

func (s rebootSite) bootAgain() {
	s.t.Helper()
	select {
	case <-s.box.Ended():
	case <-time.After(wait.Patience):
		s.t.Fatal(wait.TimedOut + "the machine does not go down")
	}
	ledger := []byte(s.readLedger() + " boot\n")
	if err := os.WriteFile(s.box.Files+"/ledger", ledger, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.box.Boot()
}

func startRebootSite(t *testing.T) rebootSite {
	t.Helper()
	s := startSite(t, program.Today(t), 0)
	return rebootSite{s, s.startBox("m01")}
}

// startBox starts the only machine of a site, with systemd.
func (s *site) startBox(name string) *box.Box {
	s.t.Helper()
	b := box.New(s.t, map[string]string{"boot-minion.service": fmt.Sprintf(`[Unit]
ConditionPathExists=/srv/dominion
[Service]
ExecStart=/srv/dominion minion --state /srv/minion --name %s --overlord %s --pin %s
`, name, s.address, s.pin)})
	b.Copy(s.binary, "dominion")
	b.Do("systemctl", "start", "boot-minion.service")
	s.await(1)
	return b
}

func TestFleetRoutineRebootWaitsForABackup(t *testing.T) {
	t.Parallel()
	s := startRebootSite(t)
	const routine = "call m01 reboot.now if_wanted=true wait=true --yes-count=1"
	startHeld := func(name string) string {
		script := fmt.Sprintf("cd /srv; touch %s; while [ -e %[1]s ]; do sleep 0.1; done; echo %[1]s >>ledger", name)
		job := s.root.do("run m01 --timeout 20m --async --quiet --", "sh", "-c", script).word()
		s.until(name+" runs", func() bool {
			_, err := os.Stat(s.box.Files + "/" + name)
			return err == nil
		})
		return strings.Fields(job)[0]
	}
	s.box.Do("touch", "/run/reboot-required")
	backup := startHeld("backup")

	s.root.run(strings.Fields(routine+" --timeout 4s -o json")...).exits(3).prints("still waited for", backup)
	s.startList("if_wanted: true", "2s").exits(3).prints("still waited for", backup)
	s.root.do("call m01 reboot.status").lacks("planned")
	s.root.do(routine+" dry_run=true").prints("waits_for", backup).lacks("kills")
	s.root.do(routine+" dry_run=true force=true").prints("kills", backup).lacks("waits_for")

	// The step and the order wait for the backup but not for each other, and then share one restart.
	list := s.startList("if_wanted: true", "30m")
	s.until("the list has drained", func() bool { return s.readLedger() == "drain undrain drain" })
	order := s.root.start(strings.Fields(routine)...)
	s.until("the order has arrived", func() bool {
		log := s.box.Do("journalctl", "-u", "boot-minion")
		return strings.Count(log, `"reboot.now wait=true if_wanted=true"`) >= 2
	})
	late := startHeld("late")
	s.box.Do("rm", "/srv/backup")
	s.bootAgain()
	order.exits(0).prints("back: true", "kills", late).lacks(backup)
	list.exits(0)
	if got, want := s.readLedger(), "drain undrain drain backup boot undrain"; got != want {
		t.Errorf("the ledger has %q; want %q", got, want)
	}
}

func TestFleetReplacedRebootFailsItsJob(t *testing.T) {
	t.Parallel()
	s := startRebootSite(t)
	waiting := strings.Fields("call m01 reboot.now delay=20m wait=true --yes-count=1 -o json")

	first := s.root.start(waiting...)
	s.awaitPlan()
	other := s.startJob("call m01 reboot.now delay=8h --yes-count=1")
	first.exits(3).prints(other, "has replaced the restart")
	s.root.do("call m01 reboot.cancel")

	cancelled := s.startJob("call m01 reboot.now delay=20m wait=true --yes-count=1")
	s.awaitPlan()
	s.root.do("job cancel " + cancelled)
	s.root.run("job", "watch", cancelled, "-o", "json").prints("has cancelled the restart")
	s.root.do("call m01 reboot.status").lacks("planned")

	second := s.root.start(waiting...)
	s.awaitPlan()
	s.box.Do("systemctl", "restart", "boot-minion.service")
	s.await(1)
	other = s.startJob("call m01 reboot.cancel")
	second.exits(3).prints(other, "has cancelled the restart")

	list := s.startList("delay: 20m", "30m")
	s.awaitPlan()
	other = s.startJob("call m01 reboot.now delay=3s --yes-count=1")
	s.bootAgain()
	list.exits(3).prints(other, "has replaced the restart")
	if got, want := s.readLedger(), "drain boot undrain"; got != want {
		t.Errorf("the ledger has %q; want %q", got, want)
	}
	s.root.do("audit verify --fleet")
}
