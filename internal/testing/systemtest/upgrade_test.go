//go:build system

package systemtest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/deploy/upgrade"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// upgradeSite is a site whose machines each have their own installed program.
type upgradeSite struct {
	*site
	names  []string
	agents map[string]*daemon // their supervisors
}

func newUpgradeSite(t *testing.T, binary string, env ...string) *upgradeSite {
	t.Helper()
	s := &upgradeSite{site: newSite(t, binary, env...), agents: make(map[string]*daemon)}
	s.root.hang = night.Or(3*hang, 10*hang) // An upgrade hashes the program many times, beside all other tests.
	s.up("--autosign", "m*")
	return s
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// executable writes a program into the site's folder.
func (s *site) executable(name string, content []byte) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	syscall.ForkLock.RLock() // a child of another test must not inherit the open file
	defer syscall.ForkLock.RUnlock()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o755); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// patched returns a build in which one constant has another value.
func (s *site) patched(name, old, with string) string {
	s.t.Helper()
	b := readFile(s.t, s.binary)
	if !bytes.Contains(b, []byte(old)) {
		s.t.Fatalf("the program has no %q", old)
	}
	return s.executable(name, bytes.ReplaceAll(b, []byte(old), []byte(with)))
}

// another returns a good build with another digest.
func (s *site) another(name string) string {
	return s.executable(name, append(readFile(s.t, s.binary), name...))
}

// wrapped returns the value of --program for a build that runs a shell script in place of its trial.
func (s *site) wrapped(name, trial string) string {
	script := fmt.Sprintf("#!/bin/sh\ncase $DOMINION_UPGRADE in trial*) %s ;; esac\nexec %s \"$@\"\n", trial, s.binary)
	return runtime.GOARCH + "=" + s.executable(name, []byte(script))
}

func (s *site) crashing() string {
	return s.wrapped("crashes", "echo broken build >&2; exit 2")
}

func (s *upgradeSite) installed(name string) string {
	return filepath.Join(s.dir, "bin-"+name, "dominion")
}

// add starts a machine. A loop restarts its agent, as an init system does, unless loop is empty.
func (s *upgradeSite) add(binary, loop string, flags ...string) string {
	s.t.Helper()
	name := fmt.Sprintf("m%02d", len(s.names)+1)
	s.names = append(s.names, name)
	path := s.installed(name)
	if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.Link(binary, path) != nil {
		s.executable("bin-"+name+"/dominion", readFile(s.t, binary))
	}
	argv := append([]string{path, "minion", "--state", filepath.Join(s.dir, name), "--name", name, "--config", s.config, "--pin", s.pin}, flags...)
	if len(flags) == 0 {
		argv = append(argv, "--overlord", s.address)
	}
	if loop != "" {
		argv = append([]string{"sh", "-c", loop, "sh"}, argv...)
	}
	s.t.Cleanup(func() { s.powerCut(name) })
	s.agents[name] = s.process(name, argv...)
	return name
}

const supervised = `while :; do "$@"; sleep 0.2; done`

// powerCut kills a machine's agent, its watchdog and the program on trial.
func (s *upgradeSite) powerCut(name string) {
	wrapped := s.binary + " minion --state " + filepath.Join(s.dir, name) + " " // A wrapped build runs under this name.
	for _, pid := range processes(s.t, func(line string) bool {
		return strings.HasPrefix(line, s.installed(name)+" ") || strings.HasPrefix(line, wrapped)
	}) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
}

// upgrade starts the command.
func (s *upgradeSite) upgrade(target string, flags ...string) *command {
	return s.root.start(append([]string{"upgrade", target, "-o", "json", "--timeout", "3h"}, flags...)...)
}

// runs wants all machines to have a program installed and running, and nothing beside it.
func (s *upgradeSite) runs(binary string) {
	s.t.Helper()
	want := readFile(s.t, binary)
	for _, name := range s.names {
		files, _ := os.ReadDir(filepath.Dir(s.installed(name)))
		if len(files) != 1 || !bytes.Equal(readFile(s.t, s.installed(name)), want) {
			s.t.Errorf("%s has %v; want only %s", name, files, binary)
		}
	}
	s.await(len(s.names))
	for _, r := range s.root.run("run", "*", "-o", "json", "--shell", "--", "readlink /proc/$PPID/exe").exits(0).account(s.names...).Results {
		if !strings.Contains(string(r.Result), s.installed(r.Machine)+`\n`) {
			s.t.Errorf("%s runs %s; want its installed program", r.Machine, r.Result)
		}
	}
}

// all wants the same status of every machine, and a text in its reason or result.
func (s *upgradeSite) all(c *command, status, text string) {
	s.t.Helper()
	for _, r := range c.account(s.names...).Results {
		var compact bytes.Buffer
		_ = json.Compact(&compact, r.Result) // there may be none
		if r.Status != status || !strings.Contains(r.Reason+compact.String(), text) {
			s.t.Errorf("%s: %s is %s: %s %s; want %s: %s", c.line, r.Machine, r.Status, r.Reason, r.Result, status, text)
		}
	}
}

// logged waits until each machine has logged a text n times.
func (s *upgradeSite) logged(text string, n int) {
	s.t.Helper()
	for name, d := range s.agents {
		wait.Within(s.t, s.root.hang, fmt.Sprintf("%s logs %q %d times", name, text, n), func() bool { return strings.Count(d.said(), text) >= n })
	}
}

// whileBusy gives an upgrade while a job runs on each machine, and waits until all have the new program.
// finish ends the job.
func (s *upgradeSite) whileBusy(ledger string, flags ...string) (c *command, finish func(), job string) {
	s.t.Helper()
	l := s.ledger(ledger)
	job = strings.TrimSpace(s.root.run("run", "*", "--async", "--timeout", "3h", "--shell", "--", l.held()).exits(0).out.String())
	s.until("the job runs everywhere", func() bool { return len(l.lines()) == len(s.names) })
	c = s.upgrade("*", flags...)
	wait.Within(s.t, s.root.hang, "all have the new program", func() bool {
		files, _ := filepath.Glob(filepath.Join(s.dir, "bin-*", ".dominion-upgrade-*", "dominion"))
		complete := slices.DeleteFunc(files, func(f string) bool { info, err := os.Stat(f); return err != nil || info.Mode()&0o100 == 0 })
		return len(complete) == len(s.names)
	})
	s.t.Cleanup(func() { l.once(len(s.names)) })
	return c, l.release, job
}

func (s *upgradeSite) answered(job string) {
	s.t.Helper()
	s.all(s.root.run("job", "watch", job, "-o", "json").exits(0), "answered", "done")
}

// Agents of the release get today's program, and then builds that are broken in three ways. A good
// build is on trial while the overlord is down for an hour and the machines reboot.
func TestFleetUpgrade(t *testing.T) {
	t.Parallel()
	now := clock.New(t, 1)
	s := newUpgradeSite(t, program.Clock(t), now.Env())
	for range night.Or(1, 20) {
		s.add(program.LastRelease(t), supervised)
	}
	s.await(len(s.names))
	var released string
	s.until("the overlord has stored the version of its new session", func() bool {
		released = s.machine("m01").AgentVersion
		return released != ""
	})
	s.root.run("status").exits(0).prints(fmt.Sprintf("%s on %d: m", released, len(s.names)))

	c, finish, job := s.whileBusy("first")
	finish()
	s.all(c.exits(0), "answered", `"previous":"`+released+`"`)
	s.answered(job)
	s.runs(s.binary)
	s.root.run("status").exits(0).prints(fmt.Sprintf("%s on %d: m", s.status().Version, len(s.names)))

	s.all(s.upgrade("*", "--program", s.crashing()).exits(3), "failed", "rolled back to the old program: the new "+
		"program exited 3 times: exit status 2: broken build")
	s.await(len(s.names))
	if runtime.GOARCH == "amd64" { // other compilers split the constant
		c, finish, job = s.whileBusy("second", "--program", s.patched("new-journal", "DOMJRN1\n", "DOMJRN2\n"))
		finish()
		s.all(c.exits(3), "failed", "malformed journal")
		s.answered(job)
	}
	trials := strings.Count(s.agents["m01"].said(), "trying the new program")
	c = s.upgrade("*", "--program", s.patched("never-connects", "fleet/1", "fleet/9"))
	s.logged("trying the new program", trials+1)
	s.passUntilBack(now)
	s.all(c.exits(3), "failed", "did not connect for 2 minutes")
	s.runs(s.binary)

	good := s.another("good")
	c, finish, job = s.whileBusy("third", "--program", good, "--async")
	var order struct{ Job string }
	if err := json.Unmarshal(c.exits(0).out.Bytes(), &order); err != nil {
		t.Fatal(err)
	}
	s.overlord.kill()
	finish()
	s.logged("waiting for an overlord to respond", 1)
	now.Pass(time.Hour)
	s.logged(`"waited":"1h`, 1)
	for _, name := range s.names {
		s.powerCut(name)
	}
	s.logged("trying the new program", trials+3)
	s.launch()
	s.answers()
	s.all(s.root.run("job", "watch", order.Job, "-o", "json").exits(0), "answered", `"changed":true`)
	s.answered(job)
	s.runs(good)
	s.root.run("audit", "verify", "--fleet").exits(0)
}

// passUntilBack moves the clock until no trial is left.
func (s *upgradeSite) passUntilBack(now *clock.Clock) {
	s.t.Helper()
	moved := time.Now()
	wait.Within(s.t, s.root.hang, "all trials have ended", func() bool {
		plans, _ := filepath.Glob(filepath.Join(s.dir, "bin-*", ".dominion-upgrade-*", "plan"))
		if len(plans) > 0 && time.Since(moved) > 3*time.Second {
			now.Pass(upgrade.TrialTime)
			moved = time.Now()
		}
		return len(plans) == 0
	})
}

// A rollout over agents of the release stops at a broken build, with either overlord. The released agent
// reports the reason. An agent without a supervisor is started again.
func TestFleetUpgradeBackToRelease(t *testing.T) {
	night.Only(t)
	t.Parallel()
	released, today := program.LastRelease(t), program.Today(t)
	for name, overlord := range map[string]string{"today": today, "released": released} {
		t.Run(name, func(t *testing.T) {
			s := newUpgradeSite(t, overlord)
			s.install(today)
			s.add(released, supervised)
			s.add(released, "")
			s.await(2)
			s.upgrade("*", "--dry-run").exits(0).prints("m02")
			a := s.upgrade("*", "--canary", "1", "--program", s.crashing()).exits(3).tells("m01: ",
				"the old program").account(s.names...)
			if a.Counts.Failed != 1 || a.Counts.Skipped != 1 {
				t.Errorf("the rollout has %+v; want it to stop after one machine", a)
			}
			s.upgrade("m01", "--program", released).exits(0).prints(`"changed": false`)
			s.runs(released)
			s.root.run("audit", "verify", "--fleet").exits(0)

			s.upgrade("m02").exits(0)
			s.upgrade("m02", "--program", released).exits(0).prints(`"changed": true`)
			next := s.another("next")
			s.all(s.upgrade("*", "--batch", "1", "--program", next).exits(0), "answered", `"changed":true`)
			s.runs(next)
			s.root.run("audit", "verify", "--fleet").exits(0)
		})
	}
}

func TestFleetUpgradeInStagesLeavesOutAnOfflineMachine(t *testing.T) {
	t.Parallel()
	s := newUpgradeSite(t, program.Today(t))
	s.add(s.binary, "")
	s.add(s.binary, "")
	s.await(2)
	s.agents["m01"].stop()
	s.await(1)

	s.upgrade("*", "--canary", "1,10%,100%").exits(0).tells("offline: m01").account("m02")
}

// An upgrade that cannot work changes nothing, and says why.
func TestFleetUpgradeRefused(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := newUpgradeSite(t, program.Today(t))
	s.add(s.binary, "")
	s.await(1)
	good := s.wrapped("good", ":")
	s.all(s.upgrade("*").exits(0), "answered", `"changed":false`)
	s.all(s.upgrade("*", "--program", good, "--dry-run").exits(0), "answered", `"changed":true`)
	s.all(s.upgrade("*", "--program", "riscv64="+s.write("riscv", "x")).exits(3), "failed", "programs for riscv64 only")
	s.all(s.upgrade("*", "--program", runtime.GOARCH+"="+s.write("text", "x")).exits(3), "failed", "does not run here")
	c, finish, job := s.whileBusy("busy", "--program", good, "--wait-idle", "3s")
	s.all(c.exits(3), "failed", "other jobs still run after 3s")
	finish()
	s.answered(job)
	s.write("empty.yaml", "nosuch: 1\n")
	s.all(s.upgrade("*", "--program", good).exits(3), "failed", "nosuch")
	s.write("empty.yaml", "")
	s.runs(s.binary)

	s.sub(s.site, "low")
	s.await(2)
	s.upgrade("*").exits(0).tells("left out", "low").account("m01")
	s.upgrade("low").exits(4)
	s.upgrade("*", "--where", `name == "m01"`, "--yes-count", "1").exits(0).account("m01")
	s.upgrade("m01", "--yes-count", "2").exits(2)
	s.upgrade("m01,nosuch").exits(3).account("m01", "nosuch")
}

// A program that rewrites the journal before its first session breaks the rules. The old one must still come
// back, and must not run again what the lost journal knew.
func TestFleetUpgradeRewritesJournal(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := newUpgradeSite(t, program.Today(t))
	name := s.add(s.binary, "")
	s.await(1)
	rogue := s.wrapped("rogue", "printf DOMJRN2 | dd conv=notrunc of="+filepath.Join(s.dir, name, "journal/journal")+"; exit 1")
	c, finish, job := s.whileBusy("before", "--program", rogue)
	finish()
	s.all(c.exits(3), "failed", "journal was lost")
	s.answered(job)
	s.runs(s.binary)
}

// A machine that only listens returns to its old program too.
func TestFleetUpgradeOfDialledMachine(t *testing.T) {
	night.Only(t)
	t.Parallel()
	now := clock.New(t, 1)
	s := newUpgradeSite(t, program.Clock(t), now.Env())
	enrolling := s.minion("m01")
	s.await(1)
	enrolling.stop()
	s.await(0)
	address := freeport.Address(t, "tcp")
	s.add(s.binary, "", "--listen", address)
	s.root.run("minions", "set", "m01", "address="+address).exits(0)
	s.await(1)
	c := s.upgrade("*", "--program", s.wrapped("hangs", "exec sleep 9999"))
	s.logged("trying the new program", 1)
	s.passUntilBack(now)
	s.all(c.exits(3), "failed", "did not connect for 2 minutes")
	good := s.another("good")
	s.upgrade("*", "--program", good).exits(0)
	s.runs(good)
}
