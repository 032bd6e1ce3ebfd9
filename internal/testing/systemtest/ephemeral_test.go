//go:build system

package systemtest_test

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// pool is an ephemeral token of one overlord.
type pool struct {
	*site
	clock    *clock.Clock
	id, file string
}

func (s *site) createPool(c *clock.Clock, by *user, flags string) *pool {
	s.t.Helper()
	var token struct{ ID, Token string }
	noError(s.t, json.Unmarshal(by.do("token create -o json "+flags).out.Bytes(), &token))
	return &pool{site: s, clock: c, id: token.ID, file: s.write(token.ID+".token", token.Token)}
}

// launchAs starts the agent of a machine on a disk, which is the name of its state directory.
func (p *pool) launchAs(name, disk string) *daemon {
	return p.minion(disk, "--name", name, "--token-file", p.file)
}

func (p *pool) startAs(name, disk string) *daemon {
	p.t.Helper()
	d := p.launchAs(name, disk)
	p.until(name+" is connected", func() bool { return p.machine(name).GetConnected() })
	return d
}

func (p *pool) start(name string) *daemon {
	p.t.Helper()
	return p.startAs(name, name)
}

// passUntil lets time pass in steps that are short enough for an overlord to go on listening.
func (s *site) passUntil(c *clock.Clock, what string, ok func() bool) {
	s.t.Helper()
	s.until(what, func() bool {
		if ok() {
			return true
		}
		c.Pass(5 * time.Second)
		time.Sleep(time.Second / 4)
		return false
	})
}

func (p *pool) awaitRetired(name string) {
	p.t.Helper()
	p.passUntil(p.clock, name+" is retired", func() bool { return p.machine(name) == nil })
}

func (s *site) countRecords(action, subject string) (n int) {
	s.t.Helper()
	for line := range strings.Lines(s.root.do("audit list -o jsonl --limit 10000").out.String()) {
		var r struct{ Action, Subject string }
		if json.Unmarshal([]byte(line), &r) == nil && r.Action == action && r.Subject == subject {
			n++
		}
	}
	return n
}

// listAlarms returns the events that were ever raised, except for those that say that all is well.
func (s *site) listAlarms() (alarms []string) {
	s.t.Helper()
	for line := range strings.Lines(s.root.do("events -o jsonl --limit 1000").out.String()) {
		var e struct{ Machine, Name, Level, Text string }
		noError(s.t, json.Unmarshal([]byte(line), &e))
		if e.Level != "ok" {
			alarms = append(alarms, e.Level+" "+e.Name+" "+e.Machine+": "+e.Text)
		}
	}
	return alarms
}

func (s *site) wantNoAlarm() {
	s.t.Helper()
	if alarms := s.listAlarms(); alarms != nil {
		s.t.Errorf("false alarms:\n%s", strings.Join(alarms, "\n"))
	}
}

// startEphemeralTree returns an overlord with the permanent machine m01 and a sub-overlord.
func startEphemeralTree(t *testing.T, c *clock.Clock) (top, low *site) {
	top = newSite(t, program.Clock(t), c.Env())
	top.up("--autosign", "m*")
	low = top.sub(top, "low")
	top.minion("m01")
	top.await(2)
	top.root.do("map build")
	return top, low
}

func TestFleetRetiredMachineReturnsAndStaysRevocable(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	p := s.createPool(c, s.root, "--name e* --ephemeral 10s --label role=web")
	returning, stolen, spared := p.start("e1"), p.start("e2"), p.start("e3")
	s.root.sees("machines --where has(facts.os) --fields name -o csv", "e1")
	s.root.do("call e1 agent.inventory")
	s.root.do("maintenance set e3 --for 1d")
	for _, d := range []*daemon{spared, returning, stolen} {
		d.stop()
	}
	p.awaitRetired("e1")
	p.awaitRetired("e2")
	if s.machine("e3") == nil {
		t.Error("a machine in maintenance was retired")
	}
	s.root.do("inventory e1 users root").prints("e1")

	s.overlord.stop()
	s.up()
	s.root.do("machines --fields name").lacks("e1", "e2")
	s.root.do("cert revoke e2")
	p.launchAs("e2", "e2").awaitSaid("revoked")

	s.minion("e1") // It has no token.
	s.root.sees(`machines --where has(facts.os)&&labels.role=="web" --fields name -o csv`, "e1")
	if m := s.machine("e1"); !m.Ephemeral || s.machine("e2") != nil {
		t.Errorf("e1 is %v, and e2 %v; want only e1, as an ephemeral machine", m, s.machine("e2"))
	}
	s.wantNoAlarm()
}

func TestFleetOverlordThatWasDownRetiresNoLivingMachine(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	p := s.createPool(c, s.root, "--name e* --ephemeral 10s")
	living := p.start("e1")

	// The living machine is frozen, as if its next attempt to connect were still far off.
	faults := []struct {
		name  string
		cause func()
	}{
		{"a restart after an hour", func() { s.overlord.kill(); c.Pass(time.Hour); s.up() }},
		{"a restart after its certificate has expired", func() { s.overlord.kill(); c.Pass(72 * time.Hour); s.up() }},
		{"a pause", func() {
			s.overlord.kill()
			s.up()
			s.overlord.freeze()
			c.Pass(time.Hour)
			s.overlord.signal(syscall.SIGCONT)
		}},
	}
	for _, fault := range faults {
		living.freeze()
		fault.cause()
		for range 14 { // These are more looks than the timeout needs.
			c.Pass(2 * time.Second)
			time.Sleep(time.Second / 2)
		}
		living.signal(syscall.SIGCONT)
		s.until("e1 is back after "+fault.name, func() bool { return s.machine("e1").GetConnected() })
	}

	p.start("e2").kill() // It shows that the overlord retires at all.
	p.awaitRetired("e2")
	if n := s.countRecords("minion.retire", "e1"); n != 0 {
		t.Errorf("the living machine was retired %d times", n)
	}
}

func TestFleetRestoreLeavesEphemeralMachinesEphemeral(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	p := s.createPool(c, s.root, "--name e* --ephemeral 10s")
	predecessor := p.start("e1")
	s.root.do("label set e1 rack=7")
	s.root.do("backup backup.tar.gz")

	predecessor.stop()
	p.awaitRetired("e1")
	p.startAs("e1", "successor")
	later := s.createPool(c, s.root, "--name e* --ephemeral 10s")
	newcomer := later.start("e2")
	key := s.machine("e1").Fingerprint

	s.overlord.kill()
	s.restore("--replace").exits(0)
	s.up()
	s.await(2)
	s.root.do("recover --confirm --force")
	s.until("the successor is recorded, without the label", func() bool {
		m := s.machine("e1")
		return m.Fingerprint == key && m.Ephemeral && len(m.Labels) == 0
	})
	s.root.do("call e* test.ping -o json").account("e1", "e2")

	s.root.sees("status", "the ephemeral token "+later.id+" and the labels")
	s.root.ends(2, "token create --cloud-init --succeeds "+later.id).tells("specify --name")
	s.root.do("token create --succeeds " + later.id + " --name e*")

	c.Pass(42 * time.Hour)
	newcomer.stop()
	p.awaitRetired("e2")
}

func TestFleetConnectedLeavesOutEveryOfflineMachine(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 1)
	low := top.sub(top, "low")
	low.minion("low-1")
	offline := []*daemon{top.minion("m02"), low.minion("low-2")}
	top.await(3)
	low.await(2)
	top.root.do("map build")
	for _, d := range offline {
		d.stop()
	}
	top.await(2)
	low.await(1)

	top.root.do("call m01,m02 --connected test.ping -o json").tells("because they are offline: m02").account("m01")
	top.root.do("call * --delegate --connected --max-machines 3 test.ping -o json").account("low", "low-1", "m01")
	top.root.ends(4, "run m02 --connected -- true").tells("offline: m02; nothing was sent")
	top.root.ends(2, "run m* --connected --wait-for 1h -- true").tells("cannot also wait")

	low.overlord.kill()
	top.await(1)
	top.root.do("call * --delegate --connected test.ping -o json").tells("low-[1,2]").account("m01")
}
