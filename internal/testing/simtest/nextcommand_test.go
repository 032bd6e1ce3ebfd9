package simtest

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/night"
)

// startChain starts a top with sites in a row below it, and returns the lowest.
func startChain(top *site, depth int) (low *site) {
	top.start(0)
	low = top
	for level := range depth {
		low = low.subLikeTop(fmt.Sprint("site", level+1))
	}
	return low
}

func TestTopSeesEachChangeOfASiteWithTheNextCommand(t *testing.T) {
	for depth := 1; depth <= 2; depth++ {
		t.Run(fmt.Sprint("depth ", depth), func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				low := startChain(top, depth)
				low.enrolWith("web0", "", "")
				alice := top.login("alice")
				for round := range night.Or(3, 200) {
					followOneMachine(top, low, alice, round)
				}
			})
		})
	}
}

// followOneMachine changes a machine at a site in each way, and gives an order at the top right after each change.
func followOneMachine(top, low *site, operator *user, round int) {
	name, renamed := fmt.Sprint("web-a", round), fmt.Sprint("web-b", round)
	wantPinged := func(target string, machines ...string) {
		top.t.Helper()
		top.root.do("call " + target + " test.ping -o json").account(machines...)
	}

	agent := low.enrolWith(name, "", "")
	wantPinged("web*", name, "web0")

	low.root.do("label set", name, fmt.Sprint("round=", round))
	top.root.do("call web* test.ping -o json --where", fmt.Sprintf(`labels.round == "%d"`, round)).account(name)

	low.root.do("maintenance set --for 1h", name)
	top.root.ends(4, "run web-* -- true").tells("in maintenance")
	low.root.do("maintenance end", name)
	top.root.do("run web-* -o json -- true").account(name)

	operator.do("machines rename --context alice --overlord", low.Address, name, renamed)
	wantPinged("web*", renamed, "web0")

	agent.stop()
	low.root.do("machines remove", renamed)
	wantPinged("web*", "web0")
}

func TestSiteRenamesMoreMachinesInARowThanItsParentRevokesAtOnce(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startChain(top, 2)
		low.enrolWith("web0", "", "")
		alice := top.login("alice")
		const renames = sessiontable.AskBurst + 5
		for i := range renames {
			alice.do("machines rename --context alice --overlord", low.Address, fmt.Sprint("web", i), fmt.Sprint("web", i+1))
		}
		top.root.do("call web* test.ping -o json").account(fmt.Sprint("web", renames))
	})
}

func TestTopLeavesOutNoEphemeralMachineThatHasJustConnected(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startChain(top, 2)
		ci := low.createPool(low.root, "--name ci* --ephemeral 1h")
		first := ci.start("ci1")
		top.root.do("call ci* test.ping -o json").account("ci1")

		first.stop()
		top.bubble.Pass(time.Minute)
		top.root.ends(4, "call ci* test.ping").tells("offline")
		ci.start("ci1")
		top.root.do("call ci* test.ping -o json").account("ci1")
	})
}

// timeEnrolment enrols a machine, and returns the time until its session began. enrolWith notices that up to 50% later.
func (s *site) timeEnrolment(name string) time.Duration {
	began := time.Now()
	s.enrolWith(name, "", "")
	return time.UnixMilli(s.machine(name).GetSinceMs()).Sub(began)
}

func TestSiteWaitsForNoSilentNeighbour(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		mid := startChain(top, 1)
		east, west := mid.subLikeTop("east"), mid.subLikeTop("west")
		top.bubble.Settle()
		defer west.Host.CutLink(mid.Host.Host, memnet.Silence)()

		if took := east.timeEnrolment("web1"); took > time.Second {
			t.Errorf("the enrolment took %s", took)
		}
		top.root.do("call web* test.ping -o json").account("web1")
	})
}

func TestSiteWithoutALinkAnswersAtOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		fault memnet.Fault
		first time.Duration // Only a question shows that a link is silent.
	}{"reset": {memnet.Reset, time.Second}, "silent": {memnet.Silence, 4 * time.Second}} {
		for depth := 1; depth <= 2; depth++ {
			t.Run(fmt.Sprint(name, " at depth ", depth), func(t *testing.T) {
				simulate(t, func(t *testing.T, top *site) {
					highest := startChain(top, 1)
					low := highest
					if depth == 2 {
						low = highest.subLikeTop("site2")
					}
					top.bubble.Settle()
					heal := highest.Host.CutLink(top.Host.Host, tt.fault)

					for i, limit := range []time.Duration{tt.first, time.Second, time.Second} {
						if took := low.timeEnrolment(fmt.Sprint("web", i)); took > limit {
							t.Errorf("enrolment %d took %s; want at most %s", i+1, took, limit)
						}
					}

					heal()
					top.root.sees("call web* test.ping", "web[0,1,2]")
				})
			})
		}
	}
}

func TestChangeIsIncompleteIfAParentThatHasAnsweredDoesNotConfirmIt(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		mid := startChain(top, 1)
		low := mid.subLikeTop("site2")
		low.minion("x1")
		low.root.sees("cert pending", "x1")
		top.bubble.Settle()

		// The parent asks for the news a second after the report, and is lost while it waits for the top.
		healTop := mid.Host.CutLink(top.Host.Host, memnet.Silence)
		healMid := low.Host.CutLink(mid.Host.Host, memnet.Silence)
		signing := low.root.start("cert sign x1")
		top.bubble.Pass(time.Second)
		healMid()
		top.bubble.Pass(time.Second)
		healMid = low.Host.CutLink(mid.Host.Host, memnet.Silence)
		signing.wait().exits(3).tells("the change is made, but site1 did not confirm it")

		healTop()
		healMid()
		top.root.sees("call x* test.ping", "x1: ok")
	})
}

func TestSettlingTakesNoTimeUnlessASiteIsSilent(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		mid := startChain(top, 1)
		low := mid.subLikeTop("site2")
		low.enrolWith("web1", "", "")
		top.root.do("rule set * always --when true")
		top.root.do("schedule set yearly web1 --cron @yearly -- true")

		began := time.Now()
		if !top.Settle() || time.Since(began) > time.Second {
			t.Errorf("a healthy tree has not settled, or has taken %s", time.Since(began))
		}
		defer low.Host.CutLink(mid.Host.Host, memnet.Silence)()
		if top.Settle() {
			t.Error("a tree with a silent site counts as settled")
		}
	})
}
