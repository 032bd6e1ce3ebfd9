//go:build system

package systemtest_test

import (
	"strings"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// snapshotOverlord copies the state of the running overlord. revert kills it, starts the copy, and waits for the hold.
func (s *site) snapshotOverlord() (revert func()) {
	s.t.Helper()
	connected := s.status().Connected
	s.overlord.freeze()
	s.shell("rm -rf snapshot; cp -a overlord snapshot")
	s.overlord.signal(syscall.SIGCONT)

	return func() {
		s.t.Helper()
		s.overlord.kill()
		s.shell("rm -r overlord; mv snapshot overlord")
		s.launch()
		s.until("the overlord is on hold", func() bool {
			return strings.Contains(s.root.run("recover").out.String(), "restored")
		})
		s.answers()
		s.until("the machines are back", func() bool { return s.status().Connected >= connected }) // More may have come.
	}
}

// wantOnlyCleanup lets the first step finish, and checks that only the last follows it.
func (h heldSteps) wantOnlyCleanup(s *site) {
	s.t.Helper()
	h.first.release()
	h.awaitCleanup(s)
}

func (h heldSteps) awaitCleanup(s *site) {
	s.t.Helper()
	s.until("the last step runs", func() bool { return len(h.last.lines()) == 1 })
	h.second.once(0)
	h.last.release()
}

func TestFleetRecoverNamesWhatASnapshotHasUndone(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	s.root.do("group set fronts web1")
	s.alice.do("rule set fronts full --when false")
	right := s.alice.do("request db1 command.run --for 1h --async -o json").readKey("id")
	s.bob.do("approve --yes " + right)
	s.alice.do("run db1 -- true")
	waiting := s.alice.do("request db1 service.stop --for 1h --async -o json").readKey("id")

	revert := s.snapshotOverlord()
	s.bob.do("reject " + right)
	s.alice.do("rule remove fronts full")
	s.root.do("maintenance web1 --for 1h --reason disk")
	s.setPolicy("- {operators: '*', methods: '*', targets: '*'}")
	revert()

	s.root.do("reject " + waiting)
	s.root.do("recover --confirm").lacks(waiting).prints("request.rejected request/"+right, right+" stopped",
		"rules.set fronts, by operator/alice; repeat it", "web1 restored: until", "policy.changed")
	s.root.do("maintenance").prints("web1", "disk")
	s.root.do("status").prints("rules for fronts are not in force, because they were deleted")
	s.until("the machine has no rules", func() bool { return !s.keepsRules("web1") })
	s.alice.do("rule sign --yes fronts")
	s.until("the rules are back", func() bool { return s.keepsRules("web1") })
	s.root.do("audit list --action restore.lost").prints("maintenance.begin")

	s.root.sees("audit list --action request.ended", right)
	s.alice.start("run", "db1", "--", "true").awaitRequest()
}

func TestFleetBrakesWorkDuringTheHold(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 3)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.await(4)
	s.root.do("map build")

	maintained, confirmed := s.beginHeldSteps("m01"), s.beginHeldSteps("m02")
	revert := s.snapshotOverlord()
	lost, lostBelow := s.beginHeldSteps("m03"), s.beginHeldSteps("low-1", "--delegate")
	s.root.do("group set some m01")
	revert()

	s.root.sees("recover", lost.job)
	s.root.sees("recover", lostBelow.job)
	s.root.do("maintenance m01 --for 1h --reason disk").prints(maintained.job).lacks("MAY RUN")
	maintained.wantOnlyCleanup(s)
	lost.wantOnlyCleanup(s)
	lostBelow.wantOnlyCleanup(s)

	confirmed.last.once(0)
	s.root.do("recover --confirm")
	confirmed.awaitCleanup(s)
}
