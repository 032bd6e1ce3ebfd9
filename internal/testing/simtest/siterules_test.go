package simtest

import (
	"testing"
	"time"
)

func TestTargetSparesTheHostOnASecondRoute(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		top.root.do("group set prod web2")
		f.restartAt("web2", f.east, f.west)
		f.bubble.Pass(time.Minute)
		top.root.wantReach(reach{target: "*!@prod", ran: "deep web1 web3 web4"}).tells("east,west")
	})
}

func TestRestoredTopSparesTheMembersOfAWidenedGroup(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		f := startSiteLife(top)
		top.root.do("schedule remove tick")
		f.west.root.do("label set web4 env=staging")
		top.root.do("label set web1 env=staging")
		top.root.do("group set prod * --dynamic --where", `has(labels.env) && labels.env == "prod"`)
		revert := top.snapshotOverlord()
		top.root.do("group set prod * --dynamic --where has(labels.env)")

		revert()
		top.root.do("recover --confirm").prints("web[1,4]")
		f.bubble.Pass(time.Minute)
		top.root.wantReach(reach{target: "web*!@prod", ran: "web3"})

		top.root.do("group set prod web2")
		top.root.wantReach(reach{target: "web*!@prod", ran: "web1 web3 web4"})
	})
}

func TestSiteHidesTheArgumentsOfAJobThatGoesBeyondIt(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", `- {operators: alice, read: jobs, targets: "web4"}`)
		f := startSiteLife(top)
		alice, ran := top.login("alice"), top.ledger("marker")
		atWest := "job list --context alice --overlord " + f.west.Address

		top.root.do("run web1,web4 --shell --", ran.Line)
		alice.do(atWest).prints("web4").lacks("marker")
		top.root.do("run web4 --shell --", ran.Line)
		alice.do(atWest).prints("marker")
	})
}

func TestRevocationsInQuickSuccessionAreConfirmedThreeLevelsDown(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		s.sub("mid").sub("low").sub("deep")
		names := []string{"alice", "bob", "carol", "dave"}
		for _, name := range names {
			s.login(name)
		}

		for _, name := range names {
			s.root.do("cert revoke operator/" + name).within(500 * time.Millisecond)
		}
	})
}
