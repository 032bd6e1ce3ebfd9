package simtest

import "testing"

// The other tests rely on Kill being more than a stop in order.
func TestSimulatedKillLeavesNoLastWord(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent, held := s.minion("m01"), s.heldLedger("held")
		s.Await(1)
		job := s.root.do("run m01 --async --timeout 1h --shell --", held.Line).word()
		s.Until("the command runs", func() bool { return len(held.Runs()) == 1 })

		agent.Kill()
		s.root.ends(3, "call m01 test.ping").tells("(connection lost)")
		s.minion("m01")
		s.root.ends(3, "job watch -o json "+job).prints("unknown: the machine, or its agent, went down")
		held.once(1)
	})
}
