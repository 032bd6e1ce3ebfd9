package simtest

import (
	"testing"
	"time"

	"dominion/internal/minion"
)

func TestRuleFailsOnlyIfTheOwnPolicyOfEveryMachineRefusesIt(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		onlyBob := s.write("own.yaml", `- {operators: bob, methods: "*", targets: "*"}`)
		s.minionWith("m1", minion.Config{Policy: onlyBob})
		s.Await(1)
		for range 2 { // The second command changes nothing, and must not succeed either.
			s.root.try("rule set * always --when true").exits(1).tells("apply nowhere")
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
		time.Sleep(2 * newsTime)
		for range 2 { // The sub-overlord west has no machine, and so cannot accept it.
			top.root.try("rule set * always --when true").exits(1).tells("apply nowhere")
		}

		willing := deep.minion("deep-2")
		west.minion("west-1")
		deep.Await(2)
		time.Sleep(2 * newsTime)
		top.root.do("rule set * always --when true")
		top.root.do("group set closed east-1,deep-1")
		top.root.try("rule set closed one --when true").exits(1).tells("apply nowhere")
		top.root.do("group set mixed east-1,deep-1,deep-2")
		top.root.do("rule set mixed two --when true")
		deep.awaitRules("deep-2", "always", "two")

		willing.Kill()
		deep.Await(1)
		top.root.do("rule set mixed three --when true")
	})
}
