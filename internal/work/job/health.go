package job

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/sys/await"
	"dominion/internal/text/errtext"
)

// Health is what a rollout stores about the health of its machines.
type Health struct {
	// Before has the reports from before the latest two stages, and those of the machines that have failed in earlier
	// stages. It omits the flawless ones.
	Before map[string]probe.Report `json:"before,omitempty"`
	// CheckAt is when the machines of that stage are probed. Once it is set, each of them has a stored result, or has
	// run the order with success.
	CheckAt time.Time `json:"check_at,omitzero"`

	// LooksBack reports whether each stage first checks the machines of the one before.
	LooksBack bool `json:"looks_back,omitempty"`
	// Lost has the machines that have failed that check, and Findings says why.
	Lost     []string           `json:"lost,omitempty"`
	Findings map[string]Finding `json:"findings,omitempty"`
	// Checked is the number of the latest stage with such a machine.
	Checked int `json:"checked,omitempty"`
}

func (h Health) findBefore(machine string) probe.Report {
	if before, ok := h.Before[machine]; ok {
		return before
	}
	return probe.Report{Outcome: probe.Checked}
}

// holdsSuccesses reports whether a success is final only after a check of its machine.
func (p *Plan) holdsSuccesses() bool { return p.Rollout != nil && p.Rollout.Rules.HealthyFor > 0 }

// keepHealth changes the stored Health. Only one goroutine at a time may call it.
func (r *Run) keepHealth(ctx context.Context, k keeper, change func(*Health)) error {
	h := r.readHealth()
	change(&h)
	if err := r.retryWrite(ctx, "the health", func() error { return k.KeepHealth(ctx, r.Plan.ID, h) }); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.rolling.health = h
	r.stored.problem = ""
	r.stored.notifyWatchers()
	return nil
}

func (r *Run) readHealth() Health {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rolling.health
}

// recordBefore probes the machines of a stage that is about to begin, so that old failures are not held against it.
func (r *Run) recordBefore(ctx context.Context, p prober, k keeper, stage int) error {
	machines := slices.DeleteFunc(slices.Clone(r.Plan.Rollout.Stages[stage].Names), func(m string) bool {
		return !r.Pending(m)
	})
	before := r.probeMachines(ctx, p, machines, 0)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	r.shared.blames.dropExcuses(before)
	maps.DeleteFunc(before, func(_ string, report probe.Report) bool { return report.IsFlawless() })
	maps.Copy(before, r.selectNeededBefore(stage))

	old := r.readHealth()
	isUnchanged := stage > 0 && len(before)+len(old.Before) == 0 && old.CheckAt.IsZero()
	if isUnchanged {
		return nil
	}
	return r.keepHealth(ctx, k, func(h *Health) {
		h.Before = before
		h.CheckAt = time.Time{}
	})
}

// selectNeededBefore returns the reports that Recheck needs, and those of the stage before next, which is checked again
// if next does not begin now.
func (r *Run) selectNeededBefore(next int) map[string]probe.Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	reports := maps.Clone(r.rolling.health.Before)
	maps.DeleteFunc(reports, func(machine string, _ probe.Report) bool {
		i, _ := r.Plan.index(machine)
		return int(r.Plan.stageOf[i]) != next-1 && !slices.Contains(r.rolling.failed, int32(i))
	})
	return reports
}

// holdSuccessLocked keeps a success back until its machines are known to be healthy.
func (r *Run) holdSuccessLocked(at []int32, res call.Result) {
	r.rolling.held.add(at, res, &r.output)
	r.rolling.heldCount += len(at)
	await.Notify(r.rolling.reported)
}

// recallSuccessLocked corrects the result of a machine whose success an earlier process has held, but which has not
// repeated it. That process has stored no output.
func (r *Run) recallSuccessLocked(at int32, res call.Result) call.Result {
	ro := r.rolling
	isOfStage := int(at) < len(r.Plan.stageOf) && int(r.Plan.stageOf[at]) == ro.state.Begun-1
	if !isOfStage || ro.health.CheckAt.IsZero() || res.Status() == call.Skipped {
		return res
	}

	res.Detail = errtext.RanBut + "the machine did not resend its result after the overlord restarted: " + res.Detail
	res.Code = call.Failed
	res.Cause = call.Unchecked
	return res
}

// giveUpOnHeld ends the calls of a stage that an earlier process was watching, once the time to return is over.
func (r *Run) giveUpOnHeld(ctx context.Context, stage int) {
	if r.awaitDeadline(ctx, time.Now().Add(returnTime)) {
		for _, i := range r.Plan.stages[stage] {
			r.finish(int(i), call.Result{Code: call.NoAnswer, Detail: "no answer within " + returnTime.String()})
		}
	}
}

// watchStage makes the held successes of a stage final, or turns them into failures. If life ends first, they stay on
// their machines for the next process.
func (r *Run) watchStage(life context.Context, p prober, k keeper, stage int) {
	if !r.awaitReports(life, stage) {
		return
	}
	ctx, stop := r.untilCancelled(life)
	defer stop()

	wait, h := r.Plan.Rollout.Rules.HealthyFor, r.readHealth()
	verdicts := make(map[string]probe.Verdict)
	for machine, after := range r.probeHeld(ctx, p, k, pickSooner(h.CheckAt, time.Now().Add(wait))) {
		verdicts[machine] = probe.Judge(h.findBefore(machine), after, wait)
	}
	r.releaseHeld(verdicts)

	for machine, after := range r.probeHeld(ctx, p, k, time.Now().Add(wait)) {
		verdicts[machine] = probe.JudgeAgain(h.findBefore(machine), after, wait, verdicts[machine].Restarted)
	}
	r.releaseHeld(verdicts)

	if life.Err() == nil {
		for _, machine := range r.listHeld() {
			const failure = "the job was cancelled before the machine's health check"
			verdicts[machine] = probe.Verdict{Failure: failure, IsUnchecked: true}
		}
		r.releaseHeld(verdicts)
	}
}

// awaitReports waits until each machine of a stage has a result that is stored or held. It returns false if ctx ends.
func (r *Run) awaitReports(ctx context.Context, stage int) bool {
	for {
		r.mu.Lock()
		isComplete := r.rolling.awaited[stage] == r.rolling.heldCount
		r.mu.Unlock()
		if isComplete {
			return true
		}

		select {
		case <-ctx.Done():
			return false
		case <-r.rolling.reported:
		}
	}
}

// probeHeld probes the machines with a held success at a time. It returns nothing if ctx ends first.
func (r *Run) probeHeld(ctx context.Context, p prober, k keeper, at time.Time) map[string]probe.Report {
	machines := r.listHeld()
	if len(machines) == 0 || ctx.Err() != nil {
		return nil
	}
	if r.keepHealth(ctx, k, func(h *Health) { h.CheckAt = at }) != nil || await.Sleep(ctx, time.Until(at)) != nil {
		return nil
	}

	reports := r.probeMachines(ctx, p, machines, silenceTime)
	if ctx.Err() != nil {
		return nil
	}
	return reports
}

func (r *Run) listHeld() (machines []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.rolling.held.groups {
		for _, i := range g.at {
			machines = append(machines, r.name(int(i)))
		}
	}
	return machines
}

// releaseHeld gives each held machine that has a final verdict its result.
func (r *Run) releaseHeld(verdicts map[string]probe.Verdict) {
	r.shared.blames.note(verdicts)
	r.mu.Lock()
	defer r.mu.Unlock()
	ro := r.rolling
	groups := ro.held.groups
	ro.held, ro.heldCount = newFolder(r.Plan), 0

	for _, g := range groups {
		r.output.unreserve(len(g.Output))
		success := call.Result{Detail: g.Detail, Output: g.Output, Cut: g.Cut}
		byOutcome := make(map[[2]string][]int32)
		var undecided []int32
		for _, i := range g.at {
			if v, ok := verdicts[r.name(int(i))]; ok && v.IsFinal() {
				key := [2]string{v.Failure, v.Warning}
				byOutcome[key] = append(byOutcome[key], i)
			} else {
				undecided = append(undecided, i)
			}
		}

		for _, at := range byOutcome {
			r.addFinalLocked(at, applyVerdict(success, verdicts[r.name(int(at[0]))]))
		}
		if len(undecided) > 0 {
			r.holdSuccessLocked(undecided, success)
		}
	}
}

func findCause(failed probe.Verdict) call.Cause {
	switch {
	case failed.IsUnchecked:
		return call.Unchecked
	case len(failed.Blamed) > 0:
		return call.ServiceFailed
	}
	return call.Unhealthy
}

// applyVerdict returns the final result for a success, whose output and warning it keeps.
func applyVerdict(res call.Result, v probe.Verdict) call.Result {
	finding := v.Warning
	if v.Failure != "" {
		res.Code = call.Failed
		res.Cause = findCause(v)
		finding = errtext.RanBut + v.Failure
	}

	parts := slices.DeleteFunc([]string{finding, res.Detail}, func(s string) bool { return s == "" })
	res.Detail = strings.Join(parts, "; ")
	return res
}
