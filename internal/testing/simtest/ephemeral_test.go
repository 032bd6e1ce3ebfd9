package simtest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
)

// poolPatience covers the time that an overlord gives machines to return after its start.
const poolPatience = 10 * time.Minute

// pool is an ephemeral token of one overlord.
type pool struct {
	*site
	id, file string
}

func (s *site) createPool(by *user, flags string) *pool {
	s.t.Helper()
	token := decode[struct{ ID, Token string }](by.do("token create -o json " + flags))[0]
	return &pool{site: s, id: token.ID, file: s.write(token.ID+".token", token.Token)}
}

// launchAs starts the agent of a machine on a disk, which is the name of its state directory.
func (p *pool) launchAs(name, disk string) *agent {
	return p.minionWith(name, minion.Config{State: p.path(disk), TokenFile: p.file})
}

func (p *pool) startAs(name, disk string) *agent {
	p.t.Helper()
	d := p.launchAs(name, disk)
	p.Until(name+" is connected", func() bool { return p.machine(name).GetConnected() })
	return d
}

func (p *pool) start(name string) *agent {
	p.t.Helper()
	return p.startAs(name, name)
}

func (p *pool) awaitRetired(name string) {
	p.t.Helper()
	p.bubble.Within(poolPatience, name+" is retired", func() bool { return p.machine(name) == nil })
}

func TestEphemeralMachineComesAndGoes(t *testing.T) {
	for _, level := range []string{"at the top", "below a sub-overlord"} {
		t.Run(level, func(t *testing.T) {
			simulate(t, func(t *testing.T, top *site) {
				top.config.Delegate = true
				top.start(1)
				at := top.sub("low")
				top.Await(2)
				top.root.do("map build")
				if level == "at the top" {
					at = top
				}
				checkEphemeralLife(t, top, at)
			})
		})
	}
}

// checkEphemeralLife follows a machine of the overlord at, from its enrolment to its successor.
func checkEphemeralLife(t *testing.T, top, at *site) {
	p, root := at.createPool(at.root, "--name e* --ephemeral 10s --label role=web"), top.root

	p.start("e1")
	leaving := p.start("e2")
	root.sees("map show", "e[1,2]")
	root.sees("call e* test.ping", "e[1,2]") // A sub-overlord may report the enrolment before the session.
	root.do("call * test.ping -o json").account("e1", "e2", "low", "m01")
	root.do("machines --delegate e1").prints("ephemeral")
	root.do("map build --append")
	root.do("label set e2 rack=7")
	root.do("group set db e1,e2")
	root.do("schedule set listed e1,e2 --every 300d -- true")
	root.do("schedule set matched e* --every 300d -- true")
	at.Until("e2 has the schedules", func() bool { return at.keepsSchedule("e2") })

	leaving.stop()
	top.Until("an order leaves e2 out", func() bool {
		return strings.Contains(root.try("call e* test.ping").err.String(), "ephemeral and offline: e2")
	})
	root.do("call @db test.ping -o json").prints(`"offline"`).account("e1")
	root.ends(3, "call e1,e2 test.ping")
	root.ends(4, "call e* -x e1 test.ping").tells("are offline: e2")
	root.do("status --delegate").lacks("AWAY", "OFFLINE")
	at.root.ends(4, "machines remove e* --offline --dry-run").prints("retired automatically")
	ran := top.ledger("ran")
	waiting := root.do("run e2 --async --wait-for 1d --shell --", ran.Line).word()

	p.awaitRetired("e2")
	r := root.try("job watch -o json " + waiting).account("e2").Results[0]
	if !strings.Contains(r.Reason, "the machine was retired") {
		t.Errorf("the waiting call is %s: %s; want it stopped by the retirement", r.Status, r.Reason)
	}
	top.Until("e2 has left the map", func() bool { return !strings.Contains(root.do("map show").word(), "e[1,2]") })
	root.do("group list").prints("e1").lacks("e2", "e[1,2]")
	if n, list := at.countRecords("minion.retire", "e2"), at.status().RevocationNumber; n != 1 || list != 0 {
		t.Errorf("%d records of the retirement, and the revocation list %d; want one record and no list", n, list)
	}
	top.wantNoAlarm()

	p.startAs("e2", "successor")
	root.sees("schedule show listed", "signed before this ephemeral machine enrolled")
	root.do("schedule show matched").lacks("signed before")
	root.do("schedule set listed e1,e2 --every 300d --dry-run -- true").prints("ephemeral machine that enrolled")
	root.do("machines --delegate e2 -o json").prints(`"role"`).lacks(`"rack"`)
	root.sees("call e2 test.ping -o json", "answered")
	ran.once(0)

	predecessor := p.launchAs("e2", "e2")
	at.Until("the predecessor is refused", func() bool { return strings.Contains(predecessor.Host.Log(), "replaced") })
	root.do("run e2 --shell --", ran.Line)
	if got := ran.Runs(); !slices.Equal(got, []string{"successor"}) {
		t.Errorf("the order ran in the agents %q; want only the successor", got)
	}
}

func TestSuccessorWaitsAMinuteForItsName(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		first := s.createPool(s.root, "--name e* --ephemeral 1h")
		next := s.createPool(s.root, "--succeeds "+first.id)
		predecessor := first.start("e1")
		key := s.machine("e1").Fingerprint

		next.launchAs("e1", "successor").awaitSaid("offline for a minute")
		predecessor.Kill()
		s.bubble.Within(poolPatience, "the successor has the name", func() bool {
			m := s.machine("e1")
			return m.GetConnected() && m.Fingerprint != key
		})
		s.root.do("audit list --limit 100").prints("a successor takes its name")
		s.root.do("cert pending -o json").lacks(`"e1"`, `/e1"`)
		s.wantNoAlarm()
	})
}

func TestPoolThatVanishesRaisesOneEvent(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		p := s.createPool(s.root, "--name e* --ephemeral 10s")
		for _, d := range []*agent{p.start("e1"), p.start("e2"), p.start("e3")} {
			d.Kill()
		}

		p.awaitRetired("e3")
		s.root.sees("events --open", "overlord-outage")
		if got := s.listAlarms(); len(got) != 1 || !strings.Contains(got[0], "critical overlord-outage") {
			t.Errorf("the events are %q; want one about the outage", got)
		}

		s.Kill()
		s.Up()
		s.root.ends(3, "status --strict").prints("3 of the 3 ephemeral machines")
		p.start("e1")
		p.start("e4")
		s.bubble.Within(poolPatience, "the outage is over", func() bool { return s.noticesOf("outage") == "" })
	})
}

func TestRestartHidesNoMachineOfAPool(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		p := s.createPool(s.root, "--name e* --ephemeral 1m")
		lost, scaledIn := []*agent{p.start("e1"), p.start("e2"), p.start("e3")}, p.start("e4")
		p.start("e5")
		scaledIn.stop()
		s.Until("e4 is offline", func() bool { return !s.machine("e4").GetConnected() })

		s.Down()
		for _, d := range lost {
			d.Kill()
		}
		s.Up()
		s.root.do("run e* --dry-run -- true").tells("ephemeral and offline: e4\n")

		p.awaitRetired("e3")
		s.root.sees("status", "3 of the 4 ephemeral machines of pool "+p.id+" have not reconnected")
	})
}

func TestPoolIsWarnedOfItsToken(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		p := s.createPool(s.login("alice"), "--name e* --ephemeral 15m --label role=web --network 127.0.0.0/8")
		p.start("e1")

		const hint = "dominion token create --cloud-init --succeeds "
		s.root.do("operator remove alice").prints(hint + p.id)
		s.root.sees("status", hint+p.id+" --to user-data")
		s.root.do("token create --cloud-init --succeeds " + p.id + " --to user-data")
		s.Until("the warning is gone", func() bool { return s.noticesOf("tokens") == "" })
		s.root.do("token list").prints("e*", "ephemeral 15m, pool "+p.id, "from 127.0.0.0/8")
		s.root.do("token list -o json").prints(`"role": "web"`)
	})
}

func TestRejectedSuccessorStaysOutDespiteItsToken(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		p := s.createPool(s.root, "--name e* --ephemeral 10s")
		predecessor := p.start("e1")
		successor := p.launchAs("e1", "successor")
		successor.awaitSaid("offline for a minute")
		s.root.do("cert reject e1")

		predecessor.stop()
		time.Sleep(poolPatience)
		if m := s.machine("e1"); m != nil {
			t.Errorf("the name belongs to %v; want nobody", m)
		}
	})
}
