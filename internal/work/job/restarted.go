package job

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/text/truncate"
	"dominion/internal/work/steps"
	"dominion/target"
)

// pingsRestarted reports whether each stage of a rollout first pings the machines that the one before has restarted.
func (p *Plan) pingsRestarted() bool {
	reboots := p.Order.Method == steps.MethodReboot || p.Steps != nil && p.Steps.Restarts
	return reboots && !p.Rollout.Rules.IgnoreUnreachable
}

// hasRestarted reports whether a result says that its machines are back from a restart.
func (p *Plan) hasRestarted(g Group) bool {
	isBack := func(output []byte) bool {
		var said struct {
			Back bool `json:"back"`
		}
		return json.Unmarshal(output, &said) == nil && said.Back
	}

	switch {
	case g.Code != call.OK:
		return false
	case p.Steps == nil:
		return isBack(g.Output)
	}
	for i, o := range steps.ParseResult(g.Output).Steps {
		if i < len(p.Steps.Steps) && p.Steps.Steps[i].Call == steps.MethodReboot && isBack(o.Result) {
			return true
		}
	}
	return false
}

// pingRestarted pings the machines that a stage has restarted. The silent ones count as failures, although their
// results are stored.
func (r *Run) pingRestarted(ctx context.Context, p prober, k keeper, stage int) error {
	r.mu.Lock()
	machines := slices.DeleteFunc(slices.Clone(r.rolling.restarted[stage]), func(m string) bool {
		return slices.Contains(r.rolling.health.Lost, m)
	})
	r.mu.Unlock()

	reports := r.probeMachines(ctx, p, machines, silenceTime)
	silent := slices.DeleteFunc(machines, func(m string) bool { return reports[m].Outcome != probe.Silent })
	if len(silent) == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	if err := r.keepHealth(ctx, k, func(h *Health) { h.Lost = slices.Concat(h.Lost, silent) }); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.countLostLocked(silent)
	return nil
}

func (r *Run) countLostLocked(machines []string) {
	for _, machine := range machines {
		if i, ok := r.Plan.index(machine); ok {
			r.addFailuresLocked([]int32{int32(i)})
		}
	}
}

// describeLostLocked names the machines that pingRestarted has found silent. It returns "" if there are none.
func (r *Run) describeLostLocked() string {
	if r.rolling == nil || len(r.rolling.health.Lost) == 0 {
		return ""
	}

	names := truncate.Marked(target.Fold(r.rolling.health.Lost), 200)
	return fmt.Sprintf("%s came back from the restart, but then did not answer for %s", names, silenceTime)
}
