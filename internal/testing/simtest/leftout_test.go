package simtest

import "testing"

func TestRemovalOfAccessPassesAMaintenance(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		s.away("m01") // So nothing happens to the accounts of this computer.
		s.root.do("maintenance set m01 --for 1h")

		const call = "call m01 --wait-for 2h --async --yes-count 1 "
		for _, line := range []string{"user.lock eve", "user.key_remove eve SHA256:abc", "user.remove eve"} {
			job := s.root.do(call + line).neverTells("maintenance").word()
			s.bubble.Settle()
			s.root.do("job list --open -o json").prints(job)
		}
		for _, line := range []string{"user.unlock eve", "user.remove eve home=true"} {
			s.root.ends(4, call+line).tells("in maintenance")
		}
	})
}

func TestWaitingOrderIsIncompleteIfAMaintenanceLeavesAMachineOut(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(2)
		s.root.do("maintenance set m02 --for 1h")

		s.root.do("run m* -- true").tells("left out m02")
		s.root.ends(3, "run m* --wait-for 2h -- true").tells("left out m02", "--during-maintenance")
		s.root.ends(3, "run m* --wait-for 2h --async -- true").tells("left out m02", "--during-maintenance")
		s.root.ends(3, "upgrade m* --wait-for 2h --async --program /bin/true").tells("--during-maintenance")
		s.root.do("run m02 --wait-for 2h --during-maintenance -o json -- true").account("m02")
	})
}

func TestConnectedLeavesOutNoMachineBecauseTheOverlordHasJustRestarted(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(3)
		s.restart()
		s.root.do("run m* --connected -o json -- true").account("m01", "m02", "m03")
	})
}
