package simtest

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/probe"
	"dominion/internal/testing/fleettest/memnet"
)

// readGuideFlags returns the different flags for stages of the guides' lines that check health.
func readGuideFlags(t *testing.T) (all []string) {
	flags := regexp.MustCompile(`(?m)^    dominion .*?(--(canary|batch) \S+ --healthy-for \S+)`)
	for _, page := range []string{"rollouts.md", "patch-day.md"} {
		text, err := os.ReadFile("../../../docs/daily/" + page)
		noError(t, err)
		found := flags.FindAllStringSubmatch(string(text), -1)
		if len(found) == 0 {
			t.Fatalf("no command in %s checks health", page)
		}
		for _, match := range found {
			all = append(all, match[1])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// startAgents starts the overlord and n machines, and returns their agents.
func (s *site) startAgents(n int) (agents []*agent) {
	s.start(0)
	for i := range n {
		agents = append(agents, s.minion(fmt.Sprintf("m%02d", i+1)))
	}
	s.Await(n)
	return agents
}

func (s *site) findNewestJob() string {
	defer s.bubble.Pass(time.Millisecond) // Jobs of one millisecond have no order.
	return decode[struct{ Job string }](s.root.do("job list --limit 1 -o jsonl"))[0].Job
}

// failService lets a service of the machine fail now.
func (a *agent) failService(name string) {
	failed := probe.Service{Name: name, IsFailed: true, Started: uint64(time.Now().UnixMicro())}
	a.Host.SetServices(func() probe.Report {
		return probe.Report{Outcome: probe.Checked, Services: []probe.Service{failed}}
	})
}

// startChange gives an order, and returns ten seconds after the first machine has run it.
func (u *user) startChange(line string) (*command, *ledger) {
	change := u.site.ledger("change")
	c := u.start(line+" --shell --", change.Line)
	u.site.Until("the canary runs the change", func() bool { return len(change.Runs()) > 0 })
	u.site.bubble.Pass(10 * time.Second)
	return c, change
}

func TestBadChangeHarmsOnlyTheCanary(t *testing.T) {
	for _, flags := range readGuideFlags(t) {
		t.Run(flags, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				canary := s.startAgents(20)[0]
				try := func(more, reason string, harm func()) {
					t.Helper()
					c, change := s.root.startChange("run m* " + flags + more)
					harm()
					c.wait().exits(3).prints("done").tells("its health is checked at", reason, "1 failed and 19 skipped")
					change.once(1)
				}

				try("", "m01: ran, but then nginx.service failed", func() { canary.failService("nginx.service") })

				var heal func()
				try("", "m01: ran, but then the machine did not respond",
					func() { heal = canary.Host.Cut(memnet.Silence) })
				heal()
				s.bubble.Pass(time.Minute)
				s.Await(20)

				try(" --ignore-unreachable", "m01: ran, but then the machine did not respond", canary.Kill)
			})
		})
	}
}

func TestGoodChangePassesDespiteAnOldFailureAndARestart(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		canary := s.startAgents(20)[0]
		canary.failService("old.service")
		c, change := s.root.startChange("run m* --canary 1,10%,100% --healthy-for 30s -o json")

		// The canary needs longer to return than a machine may otherwise be silent.
		heal := canary.Host.Cut(memnet.Reset)
		s.Kill()
		s.Up()
		s.bubble.Pass(55 * time.Second)
		change.once(1)
		heal()

		c.wait().exits(0).prints(`"answered": 20`).neverTells("warning")
		change.once(20)
		s.root.do("audit verify")
	})
}

func TestCanaryThatDiesWhileTheOverlordIsDownHasFailed(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		canary := s.startAgents(2)[0]
		c, change := s.root.startChange("run m* --batch 1 --healthy-for 30s --ignore-unreachable --timeout 1h")
		s.Kill()
		canary.Kill()
		s.Up()
		c.wait().exits(3).tells("1 failed and 1 skipped", "m01: ran, but the machine did not resend its result")
		change.once(1)
	})
}

func TestHealthIsCheckedBelowSubOverlordsAndInARerun(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		mid := s.sub("mid")
		low := mid.sub("low")
		canary, last := low.minion("low-1"), mid.minion("mid-1")
		low.Await(1)
		mid.Await(2)
		s.root.do("map build")

		c, change := s.root.startChange("run low-1,mid-1 --delegate --batch 1 --healthy-for 30s")
		canary.failService("nginx.service")
		c.wait().exits(3).tells("low-1: ran, but then nginx.service failed")
		change.once(1)

		// The damage of the first attempt is no old failure, and other stages keep the check.
		c, change = s.root.startChange("job rerun --as-given --repeat --canary 1 " + s.findNewestJob())
		c.wait().exits(3).tells("low-1: ran, but then nginx.service failed")
		change.once(1)

		canary.Host.SetServices(nil)
		c, change = s.root.startChange("job rerun --as-given --repeat " + s.findNewestJob())
		low.Kill()
		low.Up()
		s.bubble.Within(2*time.Minute, "both have run it", func() bool { return len(change.Runs()) == 2 })
		last.failService("a.service")
		c.wait().exits(3).tells("1 of 2 machines failed: mid-1: ran, but then a.service failed")

		c, _ = s.root.startChange("job rerun --as-given --repeat " + s.findNewestJob())
		last.failService("b.service")
		c.wait().exits(3).tells("ran, but then b.service failed")
	})
}

func TestEachKindOfOrderShowsWhyItsMachineIsUnhealthy(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		canary := s.startAgents(1)[0]
		for _, line := range []string{
			"call m01 test.ping",
			"copy " + s.write("source", "text") + " m01:" + s.path("copied"),
			"script " + s.write("script", "#!/bin/sh\necho ran\n") + " m01",
			"steps " + s.write("list.yaml", "- call: test.ping") + " m01",
		} {
			c := s.root.start(line + " --batch 1 --healthy-for 30s")
			s.bubble.Pass(10 * time.Second)
			canary.failService("nginx.service")
			c.wait().exits(3).tells("ran, but then nginx.service failed")
		}
	})
}

func TestServicesAreNamedOnlyToReadersOfTheInventory(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", `
- {operators: ann, methods: '*', targets: '*'}
- {operators: bob, read: outputs, targets: '*'}
- {operators: eve, read: [outputs, facts], targets: m01}`)
		canary := s.startAgents(1)[0]
		ann, bob, eve := s.login("ann"), s.login("bob"), s.login("eve")

		c, _ := ann.startChange("run m01 --batch 1 --healthy-for 30s -o json")
		canary.failService("secret.service")
		c.wait().exits(3).prints("you need the right read: facts").lacks("secret")
		job := s.findNewestJob()

		bob.ends(3, "job results -o json "+job).prints("you need the right read: facts").lacks("secret")
		bob.do("job show -o json " + job).lacks("secret")
		eve.ends(3, "job results -o json "+job).prints("ran, but then secret.service failed")
	})
}

func TestRolloutKeepsItsTurnDuringTheCheck(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		first, second := s.writePatchFile("first"), s.writePatchFile("second")
		first.patch.Release()
		second.patch.Release()
		s.root.do("steps " + first.path + " m01 --batch 1 --healthy-for 1m --async")
		s.bubble.Pass(10 * time.Second)
		first.undrain.once(1)

		c := s.root.start("steps " + second.path + " m01 --batch 1")
		s.bubble.Pass(45 * time.Second)
		second.drain.once(0)
		if c.wait().exits(0); !strings.Contains(c.err.String(), "waits for job") {
			t.Errorf("%s; want that it has waited", c)
		}
	})
}

func TestMachineWithoutSystemdIsOnlyPinged(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startAgents(2)[1].Host.SetServices(func() probe.Report { return probe.NewReport(probe.Pinged, "no systemd") })
		s.root.do("call m* test.ping --batch 1 --healthy-for 5s").tells("m02", "only pinged").neverTells("m01")
		s.root.ends(2, "call m* test.ping --batch 1 --healthy-for 13h").tells("2 stages would wait for 26h")
	})
}

func TestUnreachableCanaryProvesNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(4)[0].stop()
		s.Await(3)
		const flags = " --healthy-for 5s --ignore-unreachable --shell --"
		change := s.ledger("change")
		s.root.try("run m* --canary 1"+flags, change.Line).exits(3).tells("no canary was reachable", "--connected")
		change.once(0)

		s.root.try("run m* --canary 2"+flags, change.Line).exits(3).neverTells("skipped")
		change.once(3)
	})
}

func TestMachineThatKeepsRebootingIsUnhealthy(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		canary := s.startAgents(2)[0]
		bootEvery := func(period time.Duration) {
			first := time.Now()
			canary.Host.SetServices(func() probe.Report {
				return probe.Report{Outcome: probe.Checked, UpSeconds: uint32(time.Since(first)%period/time.Second) + 1}
			})
		}

		c, change := s.root.startChange("run m* --batch 1 --healthy-for 30s")
		bootEvery(25 * time.Second)
		c.wait().exits(3).tells("m01: ran, but then the machine kept rebooting")
		change.once(1)

		c, _ = s.root.startChange("run m* --batch 1 --healthy-for 30s")
		bootEvery(time.Hour)
		c.wait().exits(0)
	})
}
