package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
	"dominion/target"
)

const (
	maxWaitingJobs = 5        // AddWaiting names so many jobs.
	maxItems       = 16 << 10 // bytes
)

// AddWaiting names the open jobs that would run after a new order of a method, although they are older: those that wait
// for an offline machine, and the changes in a machine's queue that a command overtakes.
func (jm *Manager) AddWaiting(ctx context.Context, method string, out *apipb.ResolveResponse) {
	var machines []string
	for _, r := range jm.Table.All() {
		p := r.Run.Plan
		isWaitingChange := p.Wait && !p.Read
		isDue := isWaitingChange && !p.Order.Early(time.Now())
		if !isDue || r.Run.Cancelled() || len(out.WaitingJobs) == maxWaitingJobs {
			continue
		}
		if machines == nil {
			machines, _ = target.Unfold(out.Names) // The overlord has just folded them.
			offline, _ := target.Unfold(out.Offline)
			if !out.Connected {
				offline = nil
			}
			machines = nameset.Subtract(nameset.Sort(machines), nameset.Sort(offline))
		}

		mayBeOvertaken := strings.HasPrefix(method, "command.") && len(p.Settings) > 0
		awaited := slices.DeleteFunc(slices.Clone(machines), func(m string) bool {
			return !r.isAwaiting(m, mayBeOvertaken)
		})
		row := store.Job{Operator: p.Operator, Names: target.Fold(awaited), Created: p.Created}
		if len(awaited) > 0 && !jm.isHidden(ctx, row) {
			const text = "the older job %s (%s of %s) still waits for %s, and may run there after this order; " +
				"to prevent that: dominion job cancel %[1]s"
			out.WaitingJobs = append(out.WaitingJobs,
				fmt.Sprintf(text, p.ID, p.Order.Method, p.Operator, phrase.ReadableNames(awaited)))
			out.WaitingItems = append(out.WaitingItems, describeItems(ctx, p))
		}
	}
}

// describeItems returns ResolveResponse.waiting_items for a job. They come from its arguments, so they need the right
// to see those.
func describeItems(ctx context.Context, p *job.Plan) string {
	isOwn := p.Operator == caller.From(ctx).Name
	isHidden := call.Private(p.Salt) || !caller.ViewOf(ctx).HasAll(policy.Jobs)
	items := strings.Join(steps.ListItems(p.Order.Method, p.Args), "\n")
	if (isHidden && !isOwn) || len(items) > maxItems {
		return ""
	}
	return items
}

// isAwaiting reports whether the job waits for a machine to return, or perhaps also for its turn on that machine.
func (r *Running) isAwaiting(machine string, countsQueue bool) bool {
	if !r.Run.Pending(machine) {
		return false
	}
	return r.jm.Fleet.Session(r.Run.NextHop(machine)) == nil || countsQueue && r.waits.has(machine)
}
