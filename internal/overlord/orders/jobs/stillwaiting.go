package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const maxWaitingJobs = 5 // DescribeWaiting names so many jobs.

// DescribeWaiting names the open jobs that would run after a new order of a method, although they are older: those
// that wait for an offline machine, and the changes in a machine's queue that a command overtakes.
func (jm *Manager) DescribeWaiting(ctx context.Context, method, folded string) (texts []string) {
	var machines []string
	for _, r := range jm.Table.All() {
		p := r.Run.Plan
		if !p.Wait || p.Read || p.Order.Early(time.Now()) || r.Run.Cancelled() || len(texts) == maxWaitingJobs {
			continue
		}
		if machines == nil {
			machines, _ = target.Unfold(folded) // The overlord has just folded them.
			machines = nameset.Sort(machines)
		}

		mayBeOvertaken := strings.HasPrefix(method, "command.") && len(p.Settings) > 0
		awaited := slices.DeleteFunc(slices.Clone(machines), func(m string) bool {
			return !r.isAwaiting(m, mayBeOvertaken)
		})
		row := store.Job{Operator: p.Operator, Names: target.Fold(awaited), Created: p.Created}
		if len(awaited) > 0 && !jm.isHidden(ctx, row) {
			const text = "the older job %s (%s of %s) still waits for %s, and may run there after this order; " +
				"to prevent that: dominion job cancel %[1]s"
			texts = append(texts, fmt.Sprintf(text, p.ID, p.Order.Method, p.Operator, phrase.ReadableNames(awaited)))
		}
	}
	return texts
}

// isAwaiting reports whether the job waits for a machine to return, or perhaps also for its turn on that machine.
func (r *Running) isAwaiting(machine string, countsQueue bool) bool {
	if !r.Run.Pending(machine) {
		return false
	}
	return r.jm.Fleet.Session(r.Run.NextHop(machine)) == nil || countsQueue && r.waits.has(machine)
}
