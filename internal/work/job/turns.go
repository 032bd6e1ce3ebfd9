package job

import (
	"slices"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/turn"
	"dominion/internal/work/steps"
	"dominion/rollout"
)

// turnQueue has the rollouts that take turns and have a stage that is running or ready. A stage begins when no rollout
// ahead of it shares a machine with its own. So it also waits behind a stage that waits, which thus cannot starve.
type turnQueue struct {
	mu   sync.Mutex
	runs []*Run

	open sync.Map // open has each *Run that is going through its stages, with or without a place.
}

// takesTurns reports whether the order is a rollout that takes machines out of service.
func (p *Plan) takesTurns() bool {
	if p.Rollout == nil || !p.changesMachines() {
		return false
	}
	if p.Rollout.Rules.OnePer != "" {
		return true
	}
	if p.Steps != nil {
		return p.Steps.Restarts || p.Steps.Cleanup > 0
	}
	return p.Order.Method == steps.MethodReboot
}

// join gives a rollout a place, unless it has one. It returns the rollout for which the stage has to wait, or nil.
// A stage that does not wait goes to the front, so that all others wait for it.
func (q *turnQueue) join(r *Run, skipsWait bool) (blocker *Run) {
	if !r.Plan.takesTurns() {
		return nil
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case slices.Contains(q.runs, r):
	case skipsWait:
		q.runs = slices.Insert(q.runs, 0, r)
	default:
		q.runs = append(q.runs, r)
	}
	if skipsWait {
		return nil
	}
	return findBlocker(r, q.runs[:slices.Index(q.runs, r)])
}

// findBlocker returns the first of the rollouts ahead that shares a machine with r, or has a partner of one, or nil.
func findBlocker(r *Run, ahead []*Run) *Run {
	for _, other := range ahead {
		if r.dependsOn(other) || other.dependsOn(r) {
			return other
		}
	}
	return nil
}

// dependsOn reports whether another rollout has one of the machines of this one, or a partner of one.
func (r *Run) dependsOn(other *Run) bool {
	return slices.ContainsFunc(other.Plan.Machines(), func(machine string) bool {
		return r.Concerns(machine) || r.Plan.setsOf[machine] != nil
	})
}

// leave removes a rollout's place, if it has one, and wakes the rollouts behind it.
func (q *turnQueue) leave(r *Run) {
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.Index(q.runs, r)
	if at < 0 {
		return
	}

	q.runs = slices.Delete(q.runs, at, at+1)
	for _, behind := range q.runs[at:] {
		await.Notify(behind.rolling.steered)
	}
}

// listWaiting returns the rollouts whose next stage waits for r, or would follow it by itself after a pause.
func (q *turnQueue) listWaiting(r *Run) []*Run {
	var behind []*Run
	q.mu.Lock()
	if at := slices.Index(q.runs, r); at >= 0 {
		behind = slices.Clone(q.runs[at+1:])
	}
	q.mu.Unlock()

	for key := range q.open.Range {
		other := key.(*Run)
		now, _ := other.readStage()
		if other != r && now.Step == rollout.Rest && other.Plan.takesTurns() {
			behind = append(behind, other)
		}
	}
	return slices.DeleteFunc(behind, func(other *Run) bool {
		_, isRunning := other.readStage()
		return isRunning || other.Plan.Rollout.Rules.NoTurn || findBlocker(other, []*Run{r}) == nil
	})
}

func (r *Run) describe() string { return turn.Job{ID: r.Plan.ID, Operator: r.Plan.Operator}.String() }

// claimTurn reports whether the next stage may begin. If not, it keeps its place, and watchers see for whom it waits.
// Behind a rollout that has left a cleanup missing, it stops instead.
func (r *Run) claimTurn() bool {
	waitsFor := ""
	if blocker := r.shared.turns.join(r, r.Plan.Rollout.Rules.NoTurn); blocker != nil {
		waitsFor = blocker.describe()
		if blocker.hasMissingCleanup() {
			r.stopBehind(blocker)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rolling.waitsFor != waitsFor {
		r.rolling.waitsFor = waitsFor
		r.stored.notifyWatchers()
	}
	return waitsFor == ""
}

// ReclaimTurns gives resumed rollouts their places back. Call it before any of them runs. A stage that was running goes
// to the front. The store does not say when a waiting stage became ready, so the start of the one before it counts.
func ReclaimTurns(runs []*Run) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r *Run) bool { return r.rolling == nil })
	readyAt := func(r *Run) time.Time { return later(r.Plan.Created, r.Plan.Rollout.State.Since) }
	slices.SortStableFunc(runs, func(a, b *Run) int { return readyAt(a).Compare(readyAt(b)) })

	for _, r := range runs {
		if now, isRunning := r.readStage(); isRunning || now.Step == rollout.Begin {
			r.shared.turns.join(r, isRunning || r.Plan.Rollout.Rules.NoTurn)
		}
	}
}
