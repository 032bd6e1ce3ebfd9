package simtest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
)

func TestCommandsWaitForThePeersOfARestartedOverlord(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startOwningTree(top)
		for _, line := range []string{"run * -- true", "run m01 -- true", "ping *", "func m* ping", "status"} {
			top.restart()
			top.root.do(line).within(3*time.Second).lacks("AWAY", "UNREACHABLE")
			top.root.do(line).within(100 * time.Millisecond)
			time.Sleep(time.Minute)
		}
	})
}

func TestWaitForPeersEndsSoonAfterTheStart(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.start(1)
		lost := top.minion("m02")
		top.Await(2)
		time.Sleep(time.Minute)
		top.Down()
		lost.stop()
		top.Up()

		top.root.ends(3, "run * -- true").within(3100 * time.Millisecond).prints("m01")
		top.root.ends(3, "run * -- true").within(100 * time.Millisecond)
	})
}

func TestOrderWaitsForTheMachinesOfARestartedSite(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startOwningTree(top)
		for i := range 10 { // Some of them return later than their site.
			low.minion(fmt.Sprint("dc1-", i))
		}
		top.bubble.Settle()
		for _, line := range []string{"run * -- true", "ping *"} {
			low.restart()
			top.Until("the site is back", func() bool { return top.machine("dc1").GetConnected() })
			top.root.do(line).within(3 * time.Second)
			time.Sleep(time.Minute)
		}
	})
}

func TestOrderReachesTheMachinesThatASiteGotDuringAnOutage(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startOwningTree(top)
		for i := range 5 {
			name := fmt.Sprint("dc1-new", i)
			top.Down()
			low.minion(name)
			low.Await(3 + i)
			top.Up()
			top.root.do("run * -- true").prints(fmt.Sprintf("(%d): done", 5+i))
			time.Sleep(time.Minute)
		}
	})
}

func TestOrderWaitsAsLongAsAgentsPauseAfterALongOutage(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startOwningTree(top)
		top.Down()
		time.Sleep(2 * time.Minute)
		top.Up()
		top.root.do("run * -- true").within(33 * time.Second)
	})
}

func TestLaterStageWaitsBrieflyForAnAgentThatRestarts(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.start(1)
		restarted := top.minion("m02")
		lost := top.minion("m03")
		top.Await(3)
		l := top.ledger("work")
		job := top.root.do("run * --batch 1 --pause 5s --async --shell --", l.Line).word()
		top.bubble.Pass(4 * time.Second)
		restarted.stop()
		lost.stop()
		top.bubble.Pass(3 * time.Second)
		top.minion("m02")

		top.root.ends(3, "job watch "+job).within(15 * time.Second)
		l.once(2)
	})
}

func TestStoppedOverlordGetsNoAdviceToLogIn(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.start(0)
		top.Down()
		top.root.ends(1, "ping *").tells("is stopping, starting or stopped").neverTells("login")
		top.Up()
	})
}

// restartCase describes the restart of one overlord during a rollout.
type restartCase struct {
	stages, victim string
	moment, outage time.Duration
	isKilled       bool
}

func drawRestartCase(random *rand.Rand) restartCase {
	stages := []string{
		"--batch 1", "--batch 1 --pause 2s", "--canary 1,100%", "--batch 2 --healthy-for 10s",
		"--batch 1 --no-health-check --pause 1s",
	}
	victims := []string{"mid", "low", "mid", "low", "top"}
	outages := []time.Duration{0, 1200 * time.Millisecond, 8 * time.Second, 20 * time.Second}
	return restartCase{
		stages:   stages[random.IntN(len(stages))],
		victim:   victims[random.IntN(len(victims))],
		moment:   time.Duration(random.Int64N(int64(12 * time.Second))),
		outage:   outages[random.IntN(len(outages))],
		isKilled: random.IntN(2) == 0,
	}
}

func TestRolloutSurvivesTheRestartOfAnyOverlordAtARandomMoment(t *testing.T) {
	betweenStages := restartCase{
		stages: "--batch 1 --no-health-check --pause 2s", victim: "mid", moment: 3 * time.Second, outage: 8 * time.Second,
	}
	cases := []restartCase{betweenStages}
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	for range night.Or(2, 70) {
		cases = append(cases, drawRestartCase(random))
	}

	for _, c := range cases {
		t.Run(fmt.Sprint(c.stages, " ", c.victim, " ", c.moment, " ", c.outage, " ", c.isKilled), func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) { restartDuringRollout(top, c) })
		})
	}
}

func restartDuringRollout(top *site, c restartCase) {
	top.start(1)
	mid := top.sub("mid")
	low := mid.sub("low")
	for _, name := range []string{"mid-1", "mid-2"} {
		mid.minion(name)
	}
	for _, name := range []string{"low-1", "low-2"} {
		low.minion(name)
	}
	mid.Await(3)
	low.Await(2)
	top.bubble.Settle()

	victim := map[string]*site{"top": top, "mid": mid, "low": low}[c.victim]
	l := top.slowLedger("work", 2*time.Second)
	job := top.root.do("run m01,mid-*,low-* "+c.stages+" --async --shell --", l.Line).word()
	top.bubble.Pass(c.moment)
	if c.isKilled {
		victim.Kill()
	} else {
		victim.Down()
	}
	top.bubble.Pass(c.outage)
	victim.Up()

	top.root.do("job watch " + job)
	l.once(5)
}
