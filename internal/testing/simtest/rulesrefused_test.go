package simtest

import (
	"os"
	"syscall"
	"testing"

	"dominion/internal/minion"
)

func TestRuleFailsOnlyIfTheOwnPolicyOfEveryMachineRefusesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		onlyBob := s.write("own.yaml", `- {operators: bob, methods: "*", targets: "*"}`)
		s.minionWith("m1", minion.Config{Policy: onlyBob})
		s.Await(1)
		for range 2 { // The second command changes nothing, and must not succeed either.
			s.root.try("rule set * always --when true").exits(1).tells("stored, but every machine's own")
		}

		other := s.minion("m2")
		s.Await(2)
		s.root.do("rule set * second --when true")
		other.Kill()
		s.Await(1)
		s.root.do("rule set * third --when true")
	})
}

func TestRuleFailsIfEveryMachineOfATreeRefusesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		deep := east.sub("deep")
		onlyBob := minion.Config{Policy: top.write("own.yaml", `- {operators: bob, methods: "*", targets: "*"}`)}
		top.minionWith("m1", onlyBob)
		east.minionWith("east-1", onlyBob)
		deep.minionWith("deep-1", onlyBob)
		deep.Await(1)
		top.bubble.Settle()
		for range 2 { // The sub-overlord west has no machine, and so cannot accept it.
			top.root.try("rule set * always --when true").exits(1).tells("stored, but every machine's own")
		}

		willing := deep.minion("deep-2")
		west.minion("west-1")
		deep.Await(2)
		top.bubble.Settle()
		top.root.do("rule set * always --when true")
		top.root.do("group set closed east-1,deep-1")
		top.root.try("rule set closed one --when true").exits(1).tells("stored, but every machine's own")
		top.root.do("group set mixed east-1,deep-1,deep-2")
		top.root.do("rule set mixed two --when true")
		deep.awaitRules("deep-2", "always", "two")

		willing.Kill()
		deep.Await(1)
		top.root.do("rule set mixed three --when true")
	})
}

func TestUnchangedRuleFailsAsSoonAsEveryMachineRefusesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLiveTree(top)
		onlyBob := minion.Config{Policy: top.write("own.yaml", `- {operators: bob, methods: "*", targets: "*"}`)}
		top.minionWith("m1", onlyBob)
		east.minion("east-1")
		late := east.minionWith("east-2", onlyBob)
		east.Await(2)
		top.bubble.Settle()
		top.root.do("group set closed m1,east-2")

		late.Kill()
		east.Await(1)
		top.root.do("rule set closed always --when true")
		east.minionWith("east-2", onlyBob)
		east.Await(2)
		top.root.try("rule set closed always --when true").exits(1).tells("stored, but every machine's own")
	})
}

func TestUnchangedRuleFollowsAReloadedPolicy(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		const everybody = `- {operators: "*", methods: "*", targets: "*"}`
		const onlyBob = `- {operators: bob, methods: "*", targets: "*"}`
		s.start(0)
		reloads := make(chan os.Signal)
		s.minionWith("m1", minion.Config{Policy: s.write("own.yaml", everybody), Reload: reloads})
		s.Await(1)
		reloadWith := func(policy string) {
			s.write("own.yaml", policy)
			reloads <- syscall.SIGHUP
			s.bubble.Settle()
		}

		s.root.do("rule set * always --when true")
		reloadWith(onlyBob)
		s.root.try("rule set * always --when true").exits(1).tells("stored, but every machine's own")
		reloadWith(everybody)
		s.root.do("rule set * always --when true")
		s.awaitRules("m1", "always")
	})
}

func TestRuleCountsTheMembersThatExistAtEachLevel(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, west := startLiveTree(top)
		onlyBob := minion.Config{Policy: top.write("own.yaml", `- {operators: bob, methods: "*", targets: "*"}`)}
		top.minionWith("m1", onlyBob)
		east.minion("east-1")
		west.minionWith("west-1", onlyBob)
		east.Await(1)
		west.Await(1)
		top.bubble.Settle()

		top.root.do("group set typo west-1,nosuch")
		top.root.try("rule set typo one --when true").exits(1).tells("stored, but every machine's own")

		top.root.do("group set both m1")
		east.root.do("group set both east-1")
		top.root.do("rule set both two --when true")
		east.awaitRules("east-1", "two")

		top.root.do("group set below nosuch")
		top.root.do("rule set below three --when true") // Machines may join an empty group later.
		west.root.do("group set below west-1")
		top.root.try("rule set below three --when true").exits(1).tells("stored, but every machine's own")
	})
}
