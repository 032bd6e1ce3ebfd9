package simtest

import (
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
