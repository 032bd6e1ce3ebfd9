//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/testing/fleettest/program"
)

// lateWork is a set of orders for one machine that give the right files only in their own order.
type lateWork struct {
	s            *site
	machine, dir string
	jobs         []string
}

func (s *site) newLateWork(machine string) *lateWork {
	w := &lateWork{s: s, machine: machine, dir: filepath.Join(s.dir, machine+".files")}
	if err := os.Mkdir(w.dir, 0o700); err != nil {
		s.t.Fatal(err)
	}
	return w
}

func (w *lateWork) give(line string, more ...string) {
	words := strings.Fields(line + " --delegate --async --wait-for 1h")
	w.jobs = append(w.jobs, w.s.root.run(append(words, more...)...).exits(0).word())
}

// giveCommand gives a command that logs its start and its end. The first one takes longest.
func (w *lateWork) giveCommand(word, flags string) {
	script := fmt.Sprintf("cd %s; printf %s >>log; sleep %.1f; printf . >>log", w.dir, word, 1/float64(1+len(w.jobs)))
	w.give("run "+w.machine+" "+flags+" --shell", "--", script)
}

// giveReleases deploys two versions of a tree, and then loads one of its files.
func (w *lateWork) giveReleases() {
	for _, version := range []string{"v1", "v2"} {
		source := filepath.Join(w.s.dir, version)
		if err := os.MkdirAll(source, 0o700); err != nil {
			w.s.t.Fatal(err)
		}
		for i := range map[string]int{"v1": 200, "v2": 20}[version] {
			w.s.write(fmt.Sprintf("%s/%d", version, i), version)
		}
		w.give(fmt.Sprintf("copy %s %s:%s/site --delete --force --yes-count 1", source, w.machine, w.dir))
	}
	w.give("run "+w.machine+" --shell", "--", "cd "+w.dir+"; cat site/* >loaded")
}

func (w *lateWork) await() {
	for _, job := range w.jobs {
		w.s.root.do("job watch " + job)
	}
}

func (w *lateWork) want(name, want string) {
	if got, _ := os.ReadFile(filepath.Join(w.dir, name)); string(got) != want {
		w.s.t.Errorf("%s on %s has %q; want %q", name, w.machine, got, want)
	}
}

func TestFleetLateWorkRunsInItsOrder(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low, m02 := s.sub(s, "low"), s.minion("m02")
	s.away("m01")
	low.away("low-1")
	s.until("m02 is connected", func() bool { return s.machine("m02").GetConnected() })
	s.root.do("map build")

	// This agent has two orders on its disk, and is down at their times.
	timed, due := s.newLateWork("m02"), time.Now().Add(10*time.Second).UTC()
	timed.giveCommand("stop", "--at "+due.Format(time.RFC3339))
	timed.giveCommand("start", "--at "+due.Add(time.Second).Format(time.RFC3339))
	m02.awaitSaid(timed.jobs...)
	m02.kill()

	direct, below := s.newLateWork("m01"), s.newLateWork("low-1")
	for _, word := range []string{"1", "2", "3", "4", "5"} {
		if word == "3" { // The further orders for its machine wait at the top.
			low.overlord.kill()
		}
		direct.giveCommand(word, "")
		below.giveCommand(word, "")
	}
	direct.giveReleases()
	below.giveReleases()
	s.until("the times have passed", func() bool { return time.Since(due) > 2*time.Second })
	timed.giveCommand("new", "")

	s.overlord.kill()
	s.up()
	low.up()
	s.minion("m01")
	s.minion("m02")
	low.minion("low-1")
	for _, w := range []*lateWork{direct, below} {
		w.await()
		w.want("log", "1.2.3.4.5.")
		w.want("loaded", strings.Repeat("v2", 20))
	}
	timed.await()
	timed.want("log", "stop.start.new.")
	s.root.ends(3, "audit verify --fleet")
}

func TestFleetLateWorkRunsOnceInAMixedFleet(t *testing.T) {
	t.Parallel()
	today, released := program.Today(t), program.LastRelease(t)
	for _, c := range []struct{ name, top, sub, agent string }{
		{"released agent", today, today, released},
		{"released sub-overlord", today, released, today},
		{"released overlord", released, today, today},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startSite(t, c.top, 0)
			s.binary = c.sub
			low := s.sub(s, "low")
			s.binary, low.binary = c.agent, c.agent
			s.away("m01")
			low.away("low-1")
			s.root.do("map build")

			all := []*lateWork{s.newLateWork("m01"), s.newLateWork("low-1")}
			for _, w := range all {
				w.giveCommand("1", "")
				w.giveCommand("2", "")
			}
			s.minion("m01")
			low.minion("low-1")
			for _, w := range all {
				w.await()
				log, _ := os.ReadFile(filepath.Join(w.dir, "log"))
				if len(log) != 4 || strings.Count(string(log), "1") != 1 || strings.Count(string(log), "2") != 1 {
					t.Errorf("the log of %s has %q; want each command once", w.machine, log)
				}
			}
			s.root.ends(3, "audit verify --fleet")
		})
	}
}

func TestFleetHangingListKeepsNoAdministratorOut(t *testing.T) {
	t.Parallel()
	s := startRebootSite(t)
	list := s.write("hang.yaml", "- {call: user.add, with: {name: mallory}}\n"+
		"- {run: 'usermod -p x mallory; touch /srv/hangs; sleep 1000', timeout: 1h}\n"+
		"- {run: [touch, /srv/undrained], always: true}\n")
	job := s.root.do("steps --async " + list + " m01").word()
	s.root.sees("run m01 -- ls /srv", "hangs")

	// Any wait for the list would outlast the time at which these commands are killed.
	for _, line := range []string{"call m01 file.stat /srv", "run m01 -- true", "call m01 user.lock mallory"} {
		s.root.do(line).within(2 * time.Second)
	}
	if entry := s.box.Do("getent", "shadow", "mallory"); !strings.HasPrefix(entry, "mallory:!") {
		t.Errorf("the account is not locked: %s", entry)
	}
	s.root.do("job cancel " + job).within(2 * time.Second)
	s.box.Do("test", "-e", "/srv/undrained")
}

func TestFleetLateWorkAndListsKeepTheirTurnsAcrossAReboot(t *testing.T) {
	t.Parallel()
	s := startRebootSite(t)
	s.box.Do("systemctl", "stop", "boot-minion.service")
	s.await(0)
	s.root.do("map build")
	w := s.newLateWork("m01")
	w.give("run m01 --shell", "--", "sleep 1; touch /run/reboot-required; echo install >>/srv/ledger")
	w.give("call m01 reboot.now if_wanted=true wait=true --yes-count 1")
	w.give("run m01 --shell", "--", "echo check >>/srv/ledger")
	s.box.Do("systemctl", "start", "boot-minion.service")
	s.until("the last order has run, or the machine is down", func() bool {
		return strings.Contains(s.readLedger(), "check") || await.Closed(s.box.Ended())
	})
	if got := s.readLedger(); got != "install" {
		t.Fatalf("before the reboot, the ledger has %q; want only install", got)
	}
	s.bootAgain()
	w.await()

	first := s.startList("delay: 3s", "30m")
	s.awaitPlan()
	second := s.startList("delay: 2s", "30m")
	s.bootAgain()
	first.exits(0)
	s.bootAgain()
	second.exits(0)
	if got, want := s.readLedger(), "install boot check drain boot undrain drain boot undrain"; got != want {
		t.Errorf("the ledger has %q; want %q", got, want)
	}
}
