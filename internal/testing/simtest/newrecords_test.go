package simtest

import (
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
)

func TestOrderThatWaitedForASiteSeesItsNewLabels(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.useOneFleet()
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		east.enrolWith("web5", "iron", "")
		time.Sleep(newsTime)

		heal := east.Host.CutLink(top.Host.Host, memnet.Reset)
		top.Until("east is away", func() bool { return !top.machine("east").GetConnected() })
		ran := top.ledger("waiting")
		top.login("alice").do("run web3,web5 --async --wait-for 1h --shell --", ran.Line)
		east.root.do("label set web3 env=prod")

		heal()

		top.bubble.Within(3*time.Minute, "the order runs", func() bool { return len(ran.Runs()) > 0 })
		time.Sleep(newsTime)
		ran.ranOn("web5")
	})
}

func TestNewMachineGetsNoScheduleBeforeItsRecord(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.useOneFleet()
		top.config.Policy = top.write("policy.yaml", excludingPolicy)
		east := startTwoSites(top)
		top.login("alice").do("schedule set often east-* --every 10s --shell --", top.ledger("scheduled").Line)
		east.root.do("label set east-1 env=prod")
		time.Sleep(newsTime)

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
