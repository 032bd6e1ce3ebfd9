package simtest

import (
	"strings"
	"testing"
	"time"
)

const (
	quickStages = 6
	quickTime   = time.Second // quickTime is how long the command of each stage runs.
)

// quickRollout is a rollout without pauses, one machine at a time. The names do not fold, and their list is long.
type quickRollout struct {
	top, owner *site // owner has the machines.
	agents     []*agent
	work       *ledger
	job        string
}

// simulateQuickRollout runs a test with machines at the top overlord, and again with them below a sub-overlord.
func simulateQuickRollout(t *testing.T, test func(t *testing.T, q *quickRollout)) {
	for _, place := range []string{"top", "below"} {
		t.Run(place, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) { test(t, prepareQuickRollout(s, place == "below")) })
		})
	}
}

func prepareQuickRollout(s *site, isBelow bool) *quickRollout {
	s.start(0)
	q := &quickRollout{top: s, owner: s, work: s.slowLedger("work", quickTime)}
	if isBelow {
		q.owner = s.sub("m")
	}
	for i := range quickStages {
		q.agents = append(q.agents, q.owner.minion("m-"+strings.Repeat(string(rune('a'+i)), 50)))
	}
	q.owner.Await(quickStages)
	s.root.do("map build")
	return q
}

func (q *quickRollout) begin(flags string) {
	line := "run m-* --delegate --batch 1 --timeout 10m --async " + flags + " --shell --"
	q.job = q.top.root.do(line, q.work.Line).word()
}

// stallAfterSecondStage begins the rollout, and returns when an overlord cannot make a write after the second stage.
func (q *quickRollout) stallAfterSecondStage(at *site, write string) {
	q.begin("")
	q.top.Until("the second stage runs", func() bool { return len(q.work.Runs()) == 2 })
	at.Faults.FailAll(write)
	q.top.Until(write+" fails", at.Faults.Struck)
	q.top.bubble.Pass(quickTime)
	q.work.once(2)
}

func TestQuickStagesDoNotWait(t *testing.T) {
	simulateQuickRollout(t, func(t *testing.T, q *quickRollout) {
		q.begin("")
		q.top.root.do("job watch " + q.job)
		q.work.once(quickStages)

		starts := q.work.Starts()
		if waited := starts[quickStages-1].Sub(starts[0]) - (quickStages-1)*quickTime; waited != 0 {
			t.Errorf("the stages waited %s for each other", waited)
		}
	})
}

func TestKillBetweenQuickStagesRepeatsAndLosesNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		isBelow, killsOwner bool
		write               string
	}{
		"before the results are stored":            {write: "KeepResults"},
		"before the next stage is stored":          {write: "KeepStage"},
		"the top, before the results are stored":   {isBelow: true, write: "KeepResults"},
		"the top, before the next stage is stored": {isBelow: true, write: "KeepStage"},
		"a sub-overlord, before its results":       {isBelow: true, killsOwner: true, write: "KeepResults"},
		"a sub-overlord, before its next job":      {isBelow: true, killsOwner: true, write: "BeginJob"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				q := prepareQuickRollout(s, tt.isBelow)
				victim := q.top
				if tt.killsOwner {
					victim = q.owner
				}
				q.stallAfterSecondStage(victim, tt.write)
				victim.Kill()
				victim.Faults.Mend()
				victim.Up()

				s.root.do("job watch " + q.job)
				q.work.once(quickStages)
				q.owner.root.do("audit verify")
				log := q.owner.root.do("audit list --limit 1000 -o json").word()
				if n := strings.Count(log, q.agents[0].Name+","+q.agents[1].Name); n != 1 {
					t.Errorf("the audit log lists the order's names %d times; want once", n)
				}
			})
		})
	}
}

func TestPauseStopsBeforeTheNextQuickStage(t *testing.T) {
	simulateQuickRollout(t, func(_ *testing.T, q *quickRollout) {
		q.stallAfterSecondStage(q.top, "KeepResults")
		q.top.root.do("job pause " + q.job)
		q.top.Faults.Mend()
		q.top.bubble.Pass(time.Minute)
		q.work.once(2)

		q.top.root.do("job resume " + q.job)
		q.top.root.do("job watch " + q.job)
		q.work.once(quickStages)
	})
}

func TestCancellationStopsBeforeTheNextQuickStage(t *testing.T) {
	simulateQuickRollout(t, func(_ *testing.T, q *quickRollout) {
		q.stallAfterSecondStage(q.top, "KeepResults")
		cancel := q.top.root.start("job cancel " + q.job)
		q.top.bubble.Pass(time.Second)
		q.top.Faults.Mend()
		cancel.wait().exits(0)
		q.top.root.sees("job show "+q.job, "4 skipped")
		q.work.once(2)
	})
}

func TestTooManyFailuresStopBeforeTheNextQuickStage(t *testing.T) {
	simulateQuickRollout(t, func(_ *testing.T, q *quickRollout) {
		q.begin("--max-failures 1")
		q.agents[1].stop()
		q.agents[3].stop()
		q.top.root.sees("job show "+q.job, "stopped in stage 4 of 6: 2 failed and 1 tolerated")
		q.work.once(2)
	})
}
