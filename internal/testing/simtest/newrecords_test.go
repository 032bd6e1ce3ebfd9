package simtest

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
)

func TestOrderThatWaitedForASiteSeesItsNewLabels(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		east.enrolWith("web5", "iron", "")
		top.bubble.Settle()

		heal := east.Host.CutLink(top.Host.Host, memnet.Reset)
		top.Until("east is away", func() bool { return !top.machine("east").GetConnected() })
		ran := top.ledger("waiting")
		top.login("alice").do("run web3,web5 --async --wait-for 1h --shell --", ran.Line)
		east.root.do("label set web3 env=prod")

		heal()

		top.bubble.Within(3*time.Minute, "the order runs", func() bool { return len(ran.Runs()) > 0 })
		top.bubble.Settle()
		ran.ranOn("web5")
	})
}

func TestNewMachineGetsNoScheduleBeforeItsRecord(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		top.login("alice").do("schedule set often east-* --every 10s --shell --", top.ledger("scheduled").Line)
		east.root.do("label set east-1 env=prod")
		top.bubble.Settle()

		east.minion("east-1")
		east.minion("east-2")
		for range 200 {
			time.Sleep(50 * time.Millisecond)
			if east.keepsSchedule("east-1") {
				t.Fatal("a machine that its site excludes has the schedule")
			}
		}
		east.Until("the other machine has the schedule", func() bool { return east.keepsSchedule("east-2") })
	})
}

func TestOrderRightAfterALabelOfADeepSiteIsDenied(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		_, rack := startDeepSite(top)
		alice, ran := top.login("alice"), top.ledger("ran")
		rack.root.do("label set web1 env=prod")
		alice.try("run web1 --shell --", ran.Line).tells("the labels or groups of another overlord exclude web1")
		alice.do("run web2 --shell --", ran.Line)
		ran.ranOn("web2")
	})
}

func TestOrderThatWaitedBelowTheTopSeesTheNewLabelsOfADeepSite(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, rack := startDeepSite(top)
		heal := rack.Host.CutLink(east.Host.Host, memnet.Reset)
		east.Until("rack is away", func() bool { return !east.machine("rack").GetConnected() })
		ran := top.ledger("waiting")
		top.login("alice").do("run web1,web2 --async --wait-for 1h --shell --", ran.Line)
		rack.root.do("label set web1 env=prod")
		top.bubble.Settle()
		heal()

		top.bubble.Within(3*time.Minute, "the order runs", func() bool { return len(ran.Runs()) > 0 })
		top.bubble.Settle()
		ran.ranOn("web2")
	})
}

func TestLabelOfASiteHasStoppedWaitingWorkWhenTheCommandReturns(t *testing.T) {
	for _, labelling := range []string{"east", "rack"} {
		t.Run(labelling, func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				east, rack := startDeepSite(top)
				rack.away("rack-1")
				rack.away("rack-2")
				top.bubble.Settle()
				ran := top.ledger("waiting")
				top.login("alice").do("run rack-1,rack-2 --async --wait-for 1h --shell --", ran.Line)
				top.bubble.Settle()

				map[string]*site{"east": east, "rack": rack}[labelling].root.do("label set rack-1 env=prod")
				rack.minion("rack-1")
				rack.minion("rack-2")

				top.bubble.Settle()
				ran.ranOn("rack-2")
			})
		})
	}
}

func TestOrderRightAfterADeepEnrolmentWaitsForTheSiteBetween(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		_, rack := startDeepSite(top)
		alice, ran := top.login("alice"), top.ledger("ran")
		rack.minion("rack-1")
		top.root.do("map build")
		top.root.do("call rack-*!@prod test.ping").prints("rack-1")

		rack.minion("rack-2")
		top.root.do("map build")
		alice.do("run rack-2 --shell --", ran.Line)
		ran.ranOn("rack-2")
	})
}

func TestEventsOfAGroupIncludeTheMachinesOfASilentSite(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east := startTwoSites(top)
		top.root.do("rule set * always --when true --every 1s")
		top.root.sees("events @fast --open", "web2").lacks("web3")
		top.silence(east)
		top.root.do("events @fast --open").prints("web2").lacks("web4")
	})
}

// startDeepSite starts web1 and web2 at the site rack, below east. The top's policy excludes the label env=prod.
func startDeepSite(top *site) (east, rack *site) {
	top.config.Policy = top.write("policy.yaml", excludingPolicy)
	top.start(0)
	east = top.subLikeTop("east")
	rack = east.subLikeTop("rack")
	rack.enrolWith("web1", "gold", "")
	rack.enrolWith("web2", "gold", "")
	top.root.do("group set prod * --dynamic --where", `labels.env == "prod"`)
	top.bubble.Settle()
	return east, rack
}
