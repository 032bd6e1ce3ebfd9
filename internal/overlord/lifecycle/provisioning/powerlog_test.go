package provisioning

import (
	"errors"
	"testing"

	"dominion/internal/provision"
	"dominion/internal/provision/bmc"
)

func (s *scene) powerLog(action bmc.Action) powerLog {
	return powerLog{s.Service, s.by.Actor(), action, s.by}
}

func (s *scene) wantMark(when, node, want string) {
	s.t.Helper()
	if got, err := readPowerMark(s.t.Context(), s.Storage.DB, node); err != nil || got != want {
		s.t.Errorf("%s: the mark of %s is %q, %v; want %q", when, node, got, err, want)
	}
}

func leftOff(node string) provision.PowerResult {
	return provision.PowerResult{Node: node, Begun: true, LeftOff: true, Err: errors.New("the BMC is silent")}
}

const notRecorded = "cannot write the results of a power action to the audit log"

func TestMachineThatWasLeftOffHasAnEventUntilItIsSeenOn(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	cycle, status := s.powerLog(bmc.Cycle), s.powerLog(bmc.Status)
	s.faults.Sweep(t, "powerLog.Record", func() error {
		return s.logged(notRecorded, func() { cycle.Record(leftOff("n1")) })
	})
	s.must(cycle.BeginCycle(t.Context(), "n1"))
	s.wantMark("when the next cycle begins", "n1", markLeftOff)
	status.Record(provision.PowerResult{Node: "n1", State: bmc.Off})
	s.wantEvents("while it is off", "critical n1 left-off")
	if rows, err := s.Storage.DB.OpenEventsOf(t.Context(), ""); err != nil || rows[0].Text != "the BMC is silent" {
		t.Errorf("the open events are %v, %v; want the cycle's error", rows, err)
	}
	before := s.Storage.LogSize()
	status.Record(provision.PowerResult{Node: "n1", State: bmc.On})
	s.wantEvents("when it is on", "critical n1 left-off, ok n1 left-off")
	s.wantMark("when it is on", "n1", "")
	if s.Storage.LogSize() != before {
		t.Error("a question for the status is in the audit log")
	}
}

func TestPowerStatusNeedsNoWrite(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	status := s.powerLog(bmc.Status)
	s.faults.FailAll("powerLog.update")
	s.must(status.recordOrder(t.Context(), []provision.Node{{Name: "n1"}}))
	s.must(s.logged(notRecorded, func() { status.Record(provision.PowerResult{Node: "n1", State: bmc.On}) }))
}

func TestRemovedNodeKeepsNoMarkAndNoEvent(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	cycle := s.powerLog(bmc.Cycle)
	s.must(cycle.BeginCycle(t.Context(), "gone"))
	if s.logged("may have left a machine off", func() { cycle.Record(leftOff("gone"), leftOff("n1")) }) == nil {
		t.Error("the log does not say that machines may be off")
	}
	s.faults.Sweep(t, "(*Service).DeleteNodes", func() error { return s.request("DeleteNodes", "n1") })
	s.wantEvents("after the removal", "critical n1 left-off, ok n1 left-off")
	s.wantMark("removed during its cycle", "gone", "")
	s.wantMark("removed afterwards", "n1", "")
}

func TestOnlyUnfinishedCyclesAreReportedAtTheNextStart(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.add("n2", mac2, "")
	cycle := s.powerLog(bmc.Cycle)
	for _, node := range []string{"n1", "n2"} {
		s.faults.Sweep(t, "BeginCycle", func() error { return cycle.BeginCycle(t.Context(), node) })
	}
	cycle.Record(provision.PowerResult{Node: "n1", State: bmc.On, Begun: true})
	for _, when := range []string{"at the first start", "at the second start"} {
		s.must(s.ReportBrokenCycles(t.Context()))
		s.wantEvents(when, "critical n2 left-off")
	}
}

func TestWaitingPowerActionEndsWithTheOperatorsRight(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("node.power")
	log := s.powerLog(bmc.Cycle)
	s.must(log.CheckRight())
	if s.become("test.*"); log.CheckRight() == nil {
		t.Error("the action may go on")
	}
}
