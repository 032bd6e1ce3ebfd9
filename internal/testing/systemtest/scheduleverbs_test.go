//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetScheduleOfTheLastReleaseCanBePausedAndRun(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := startSite(t, program.LastRelease(t), 1)
	ran := s.ledger("ran")
	s.root.do("group set g m01")
	awaitShortSlot()
	s.root.do("schedule set old @g --every 10s --shell --", ran.held())

	s.install(program.Today(t))
	s.overlord.stop()
	s.up()

	s.until("a run has begun", func() bool { return len(ran.lines()) == 1 })
	s.root.sees("schedule show old", "1 awaited")
	s.root.do("schedule pause old").lacks("MAY RUN")
	if s.keepsSchedule("m01") {
		t.Error("the released agent keeps a paused schedule")
	}
	s.root.try("schedule run old").exits(1).tells("has not finished on m01", "--overlap")
	ran.release()
	s.root.sees("schedule show old", "1 ok; job")
	s.root.do("schedule run old --overlap")
	if got := len(ran.lines()); got != 2 {
		t.Errorf("the command has run %d times; want 2", got)
	}

	s.root.do("schedule sign old")
	s.root.do("schedule resume old")
	s.until("the agent has it again", func() bool { return s.keepsSchedule("m01") })
}

func TestFleetOverlordCannotWidenOrChooseASchedule(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.root.do("group set some db1")
	s.alice.do("schedule set job @some --every 300d -- echo old-step")
	s.root.do("group add some web1")
	s.alice.try("schedule sign job").exits(2).tells("job would now also run on web1", "--yes")
	s.alice.onTerminal("schedule", "sign", "job").shows("gains       web1").shows("[y/N]").types("y\n").exits(0)

	replay := s.repeatAnswer(s.alice, "ListSchedules")
	s.alice.do("schedule run job" + replay).prints("old-step")
	s.alice.do("schedule set job db1 --every 300d -- echo new-step")
	s.alice.try("schedule run job --yes" + replay).exits(1).tells("replaced or stopped")
	s.alice.try("schedule run job" + s.lieTo(s.alice, "db1", "db2")).exits(1).tells("signature of job does not cover")

	s.root.ends(1, "schedule set thief db1 --every 300d -- true").tells("will not run anywhere")
	s.alice.try("schedule run thief --yes").exits(1)
}

func TestFleetRightToPauseStartsNoSteps(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	rights := s.write("policy.yaml", "- {operators: bob, methods: 'test.ping,overlord.schedules', targets: '*'}\n"+
		"- {operators: eve, methods: command.run, targets: '*'}"+allRead)
	s.up("--autosign", "*", "--config", s.write("overlord.yaml", "policy: "+rights))
	s.minion("m01")
	s.await(1)
	bob, eve := s.login("bob"), s.login("eve")
	s.root.do("schedule set x m01 --every 300d -- true")

	bob.do("schedule pause x")
	for _, line := range []string{"schedule resume x", "schedule run x"} {
		bob.try(line).exits(1).tells("may not call command.run")
		eve.try(line).exits(1).tells("overlord.schedules")
	}
}

func TestFleetRunByHandIsNotOverlooked(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	s.root.do("group set g m01")
	s.root.do("schedule set x @g --every 300d --shell --", s.ledger("ran").held())
	s.root.do("group set g m01,m02")

	job := s.root.do("schedule run x --async").tells("lacks m02", "schedule sign x").word()
	s.root.ends(1, "schedule run x").tells("has not finished on m01", "--overlap")
	s.root.do("schedule stop x").tells("dominion job cancel " + job)
}
