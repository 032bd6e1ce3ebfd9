package simtest

import (
	"testing"
	"time"

	"dominion/internal/machine/probe"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest/memnet"
)

// harmCanary gives an order with stages, and calls harm two seconds after its canary has run it.
func (u *user) harmCanary(line string, harm func()) (*command, *ledger) {
	change := u.site.ledger("change")
	c := u.start(line+" --shell --", change.Line)
	u.site.Until("the canary runs the change", func() bool { return len(change.Runs()) > 0 })
	u.site.bubble.Pass(2 * time.Second)
	harm()
	return c, change
}

func (a *agent) report(r probe.Report) {
	r.Outcome = probe.Checked
	a.Host.SetServices(func() probe.Report { return r })
}

func TestRolloutStopsAtAHarmedCanaryByDefault(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		agents := map[string]*agent{"m00": s.minion("m00"), "low-1": low.minion("low-1")}
		s.minion("m09")
		low.Await(1)
		s.Await(3)
		s.bubble.Settle()

		for name, canary := range agents {
			try := func(reason string, harm func()) {
				c, change := s.root.harmCanary("run "+name+",m09 --canary 1 --ignore-unreachable", harm)
				c.wait().exits(3).prints("done").tells(name+": ran, but then "+reason, "1 failed and 0 tolerated")
				s.root.do("job show "+s.findNewestJob()).prints("unhealthy", reason, "failed: "+name)
				change.once(1)
			}

			try("ssh.socket failed", func() {
				canary.report(probe.Report{Units: []probe.Service{{Name: "ssh.socket", IsFailed: true, Started: 7}}})
			})
			web := probe.Service{Name: "web.service", Restarts: 2, UpSeconds: 999}
			canary.report(probe.Report{Services: []probe.Service{web}})
			web.UpSeconds = 1 // The order restarts it, and its count begins again.
			try("web.service kept being restarted", func() { canary.report(probe.Report{Services: []probe.Service{web}}) })
			canary.Host.SetServices(nil)

			var heal func()
			try("a new connection failed", func() { heal = canary.Host.Cut(memnet.Firewall) })
			heal()
			try("the machine did not respond", canary.Kill)
		}
	})
}

func TestOverlordTriesTheConnectionToAMachineThatItDials(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		canary := s.minion("m00")
		s.Await(2)
		canary.stop()
		address := canary.Host.Address(51234)
		canary = s.minionWith("m00", minion.Config{Listen: address})
		s.root.do("machines set m00 address=" + address)
		s.Await(2)

		s.root.do("call m00 agent.check_connection").prints("reached: true")
		c, change := s.root.harmCanary("run m00,m01 --canary 1", func() { canary.Host.Cut(memnet.Firewall) })
		c.wait().exits(3).tells("m00: ran, but then a new connection failed")
		change.once(1)
	})
}

func TestHostOfASiteMustStayOpenToItsMachines(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		low := s.sub("low")
		below := low.minion("low-1")
		low.Await(1)
		s.root.do("call low,m01 file.mkdir " + s.path("dir") + " --canary 1")

		c, change := s.root.harmCanary("run low,m01 --canary 1", func() { low.Host.CutLink(below.Host.Host, memnet.Firewall) })
		c.wait().exits(3).tells("low: ran, but then a new connection failed: the machines of this site cannot connect")
		change.once(1)
	})
}

func TestDefaultCheckIgnoresOldAndIncidentalFailures(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		canary := s.startAgents(3)[0]
		old := probe.Service{Name: "old.service", IsFailed: true, Started: 7}
		waiting := probe.Service{Name: "hourly.service", Restarts: 1}
		canary.report(probe.Report{Services: []probe.Service{old, waiting}})
		c, change := s.root.harmCanary("run m* --batch 1 --pause 1m", func() {
			restart := time.Now().Add(55 * time.Second)
			canary.Host.SetServices(func() probe.Report {
				once := probe.Service{Name: "getty.service", Restarts: 1, UpSeconds: uint32(time.Since(restart).Seconds())}
				timed := probe.Service{Name: "backup.service", IsFailed: true}
				return probe.Report{Outcome: probe.Checked, Services: []probe.Service{old, waiting, once, timed}}
			})
			s.restart()
		})
		s.bubble.Pass(3 * time.Minute)
		c.wait().exits(0)
		change.once(3)
	})
}

func TestCheckFollowsTheConfirmationAndARerunRepeatsOnlyTheCheck(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", "- {operators: ann, methods: '*', targets: '*'}")
		canary := s.startAgents(2)[0]
		change := s.ledger("change")
		job := s.login("ann").do("run m* --batch 1 --confirm --async --shell --", change.Line).word()
		s.root.sees("job show "+job, "waits for confirmation").prints("1 answered")

		canary.failService("secret.service")
		s.root.do("job resume " + job)
		s.root.ends(3, "job watch "+job).tells("m01: ran, but then secret.service failed")
		s.login("ann").ends(3, "job watch "+job).tells("read: facts").neverTells("secret")
		s.root.try("job rerun "+job+" --shell --", change.Line).tells("health check again", "nothing was sent")
		change.once(1)

		canary.Host.SetServices(nil)
		s.root.do("job rerun "+job+" --shell --", change.Line)
		change.once(2)
	})
}

func TestRerunChecksTheStageThatACancelledRolloutLeftUnchecked(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		canary := s.startAgents(2)[0]
		change := s.ledger("change")
		job := s.root.do("run m* --batch 1 --confirm --async --shell --", change.Line).word()
		s.root.sees("job show "+job, "waits for confirmation")
		s.root.do("job cancel " + job)

		canary.failService("nginx.service")
		s.root.try("job rerun "+job+" --shell --", change.Line).tells("nginx.service failed", "--no-health-check")
		change.once(1)
		s.root.do("job rerun "+job+" --batch 1 --no-health-check --repeat --shell --", change.Line)
		change.once(2)
	})
}

func TestToleratedUnhealthyMachineIsNoSuccess(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		canary := s.startAgents(3)[0]
		c, change := s.root.harmCanary("run m* --canary 2 --max-failures 1", func() { canary.failService("a.service") })
		c.wait().exits(3).tells("m01: ran, but then a.service failed")
		change.once(3)
	})
}

func TestUnhealthyCanaryStopsAChangeThatToleratesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		canary := s.startAgents(3)[0]
		c, change := s.root.harmCanary("run m* --canary 1 --max-failures 1", func() { canary.failService("a.service") })
		c.wait().exits(3).tells("m01: ran, but then a.service failed", "no canary has succeeded")
		change.once(1)
	})
}

func TestCanaryStageWithoutASuccessStopsAChangeThatToleratesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(5)
		for failing, want := range map[string]string{
			"m01":    "the rollout stopped after stage 1, because no canary has succeeded",
			"m0[23]": "the rollout stopped after stage 2, because no canary has succeeded",
			"m0[24]": "2 of 5 machines failed",
		} {
			script := "case $DOMINION_MACHINE in " + failing + ") exit 1; esac"
			s.root.try("run m* --canary 1,3 --batch 1 --max-failures 4 --shell --", script).exits(3).tells(want)
		}
	})
}

func TestOnlyCanariesOfACheckedChangeAddAWait(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startAgents(4)[0].Host.Cut(memnet.Firewall)
		write := "file.write " + s.path("file") + " text "
		for line, want := range map[string]time.Duration{
			"m0[2-4] " + write + "--batch 1":               0,
			"m0[2-4] " + write + "--canary 1 --batch 1":    10 * time.Second,
			"m0[2-4] " + write + "--canary 1,2 --pause 3s": 20 * time.Second,
			"m* " + write + "--canary 1 --no-health-check": 0,
			"m* " + write + "--canary 1 --dry-run":         0,
			"m* test.ping --canary 1 --batch 1":            0,
		} {
			if c := s.root.do("call " + line); c.took.Truncate(time.Second) != want {
				t.Errorf("took %s; want %s: %s", c.took, want, c)
			}
		}
	})
}

func TestChangeWithoutAReachableCanaryStops(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(3)[0].stop()
		s.Await(2)
		change := s.ledger("change")
		s.root.try("run m* --canary 1 --ignore-unreachable --shell --", change.Line).exits(3).tells("no canary")
		change.once(0)
	})
}

func TestStagedRebootWaits(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(2)
		s.away("m03") // So nothing restarts this computer.
		s.root.ends(3, "call m03 reboot.now --batch 1")
		s.root.do("job show " + s.findNewestJob()).prints("wait=true")
		s.root.ends(2, "run m* --batch 1 -- /nonexistent/reboot").tells("call reboot.now instead")
	})
}

func TestProbeFailsItsStepUnlessALaterConditionReadsIt(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		machine := s.startAgents(1)[0]
		const first = "- {id: a, call: agent.check_connection}\n"
		plain := s.write("plain.yaml", first+`- {call: test.ping, always: true, if: "failed && !steps.a.reached"}`)
		read := s.write("read.yaml", first+"- {call: test.ping, if: steps.a.reached}")
		s.root.do("steps " + plain + " m01")

		machine.Host.Cut(memnet.Firewall)
		s.root.ends(3, "call m01 agent.check_connection").prints("reached: false")
		s.root.ends(3, "steps "+plain+" m01").tells("step 1", "result.reached is false")
		s.root.do("steps " + read + " m01").prints("skipped")
	})
}
