package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
)

// warnOfOlderRollouts names the open rollouts whose later stages may overwrite what a new order copies.
func (jm *Manager) warnOfOlderRollouts(ctx context.Context, p *job.Plan) (warnings []string) {
	for _, r := range jm.Table.All() {
		older := r.Run.Plan
		if older.Rollout == nil || older == p || !mayOverwrite(older, p) {
			continue
		}

		unsent := slices.DeleteFunc(r.Run.Waiting(len(older.Machines())), func(machine string) bool {
			_, isShared := slices.BinarySearch(p.Machines(), machine)
			return !isShared || r.Run.Awaits(machine)
		})
		if len(unsent) > 0 && jm.mayReadArguments(ctx, older) {
			const text = "the older rollout %s by %s has not yet reached %s, and may overwrite this copy there; " +
				"stop it with: dominion job cancel %[1]s"
			warnings = append(warnings, fmt.Sprintf(text, older.ID, older.Operator, phrase.ReadableNames(unsent)))
		}
	}
	return warnings
}

func mayOverwrite(older, newer *job.Plan) bool {
	return slices.ContainsFunc(listCopies(newer), func(in callargs.PutIn) bool {
		return slices.ContainsFunc(listCopies(older), in.Conflicts)
	})
}

// listCopies returns the arguments of a copy, or of the steps that copy.
func listCopies(p *job.Plan) (copies []callargs.PutIn) {
	for _, c := range p.PolicyRequest().Calls {
		var in callargs.PutIn
		if c.Method == callargs.MethodPut && json.Unmarshal(c.Args, &in) == nil {
			copies = append(copies, in)
		}
	}
	return copies
}

// mayReadArguments reports whether the caller may see the line of a job.
func (jm *Manager) mayReadArguments(ctx context.Context, p *job.Plan) bool {
	j, err := jm.oneJob(ctx, p.ID.String())
	if err != nil || call.Private(p.Salt) {
		return false
	}
	v := jm.findView(ctx, j)
	return v == nil || !v.mixed
}
