package job

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/sys/await"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
	"dominion/module"
	"dominion/target"
)

// A Finding says why a machine has failed the check before the next stage.
type Finding struct {
	Cause  call.Cause `json:"cause"`
	Detail string     `json:"detail"`
}

// changesMachines reports whether the order can change something.
func (p *Plan) changesMachines() bool {
	if p.Steps != nil {
		return !p.Steps.DryRun && p.Steps.Effect != module.Read
	}

	var args struct {
		IsDryRun bool `json:"dry_run"`
	}
	_ = json.Unmarshal(p.Args, &args) // A site's module may give the field another type.
	return !p.Read && !args.IsDryRun
}

// looksBack reports whether each stage of the rollout first checks the machines of the one before.
func (ro *Rollout) looksBack() bool { return ro.Health.LooksBack }

// CountWatchedStages returns how many of the first stages are canaries that get time to show a fault.
func (ro *Rollout) CountWatchedStages() int {
	if !ro.looksBack() || ro.Rules.HealthyFor > 0 {
		return 0
	}
	return ro.Rules.CountCanaryStages(ro.Stages)
}

// checkStage checks the machines on which a stage has succeeded. Those that fail count as failures, although their
// results are stored.
func (r *Run) checkStage(ctx context.Context, p prober, k keeper, stage int) error {
	h := r.readHealth()
	r.mu.Lock()
	machines := slices.Clone(r.rolling.succeeded[stage])
	r.mu.Unlock()
	machines = slices.DeleteFunc(machines, h.hasFailed)

	verdicts := r.judgeMachines(ctx, p, machines)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	findings := make(map[string]Finding)
	for machine, v := range verdicts {
		if res := applyVerdict(call.Result{}, v); res.Code != call.OK {
			findings[machine] = Finding{Cause: res.Cause, Detail: res.Detail}
		}
	}
	r.shared.blames.note(verdicts)
	if len(findings) == 0 {
		return nil
	}

	failed := slices.Sorted(maps.Keys(findings))
	maps.Copy(findings, h.Findings)
	err := r.keepHealth(ctx, k, func(h *Health) {
		h.Lost = slices.Concat(h.Lost, failed)
		h.Findings = findings
		h.Checked = stage + 1
	})
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.countLostLocked(failed)
	return nil
}

// checksLastStage reports whether the job stays open for checkLastStage after its last result.
func (p *Plan) checksLastStage() bool {
	return p.Rollout != nil && p.Rollout.looksBack() && !p.holdsSuccesses()
}

// checkLastStage checks the last stage like the others, if it has run. It fails only if life ends.
func (r *Run) checkLastStage(life context.Context, p prober, k keeper) error {
	now, _ := r.readStage()
	if now.Stage == now.Stages {
		ctx, stop := r.untilCancelled(life)
		defer stop()
		_ = r.checkStage(ctx, p, k, now.Stage-1) // A cancelled job closes without the check.
	}
	return life.Err()
}

// crashTime is how long the default check watches a service that was restarted less than so long ago.
const crashTime = 10 * time.Second

// judgeMachines returns the verdicts of the default check. They mean nothing if ctx has ended.
func (r *Run) judgeMachines(ctx context.Context, p prober, machines []string) map[string]probe.Verdict {
	h := r.readHealth()
	verdicts := make(map[string]probe.Verdict)
	var suspects []string
	reports := r.probeMachines(ctx, p, machines, silenceTime)
	for _, machine := range machines {
		before := h.findBefore(machine)
		verdicts[machine] = probe.Judge(before, reports[machine].OmitIncidental(before), crashTime)
		if !verdicts[machine].IsFinal() {
			suspects = append(suspects, machine)
		}
	}
	if len(suspects) == 0 || await.Sleep(ctx, crashTime) != nil {
		return verdicts
	}

	reports = r.probeMachines(ctx, p, suspects, silenceTime)
	for _, machine := range suspects {
		before := h.findBefore(machine)
		after := reports[machine].OmitIncidental(before)
		verdicts[machine] = probe.JudgeAgain(before, after, crashTime, verdicts[machine].Restarted)
	}
	return verdicts
}

func (h Health) hasFailed(machine string) bool {
	_, has := h.Findings[machine]
	return has
}

func (r *Run) countLostLocked(machines []string) {
	for _, machine := range machines {
		if i, ok := r.Plan.index(machine); ok {
			r.addFailuresLocked([]int32{int32(i)})
		}
	}
}

// describeLostLocked names the machines that have failed checkStage. It names no unit, because that needs a right.
func (r *Run) describeLostLocked() string {
	if r.rolling == nil || len(r.rolling.health.Lost) == 0 {
		return ""
	}
	return truncate.Marked(target.Fold(r.rolling.health.Lost), 200) + " failed the health check after the stage"
}

// ListChecks groups the machines whose stored result is a success, but which have failed the check before the next
// stage. For a closed job it adds those on which that check was never made.
func (ro *Rollout) ListChecks(isClosed bool, hasSucceeded func(machine string) bool) map[Finding][]string {
	checks := make(map[Finding][]string)
	for _, machine := range ro.Health.Lost {
		finding, ok := ro.Health.Findings[machine]
		if !ok {
			finding = Finding{Cause: call.Unhealthy, Detail: errtext.RanBut + "then the machine did not respond"}
		}
		checks[finding] = append(checks[finding], machine)
	}

	begun := ro.State.Begun
	isDue := ro.Health.Checked < begun && begun < len(ro.Stages)
	if !isClosed || !isDue || !ro.looksBack() || ro.Rules.HealthyFor > 0 {
		return checks
	}
	unchecked := Finding{Cause: call.Unchecked, Detail: errtext.RanBut + "the rollout ended before the health check"}
	for _, machine := range ro.Stages[begun-1].Names {
		if hasSucceeded(machine) {
			checks[unchecked] = append(checks[unchecked], machine)
		}
	}
	return checks
}
