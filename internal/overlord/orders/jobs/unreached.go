package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/modules/metric"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// awaitStops waits up to limit for the answers to the stops that keep accepts, and saves them. It returns the
// machines that have not confirmed.
func (jm *Manager) awaitStops(ctx context.Context, limit time.Duration, keep func(st *stop, peer string) bool) []stopNews {
	asked := func(st *stop, peer string) bool { return st.telling > 0 && keep(st, peer) }
	awaitUntil(ctx, limit, func() bool { return len(jm.stops.unconfirmed(asked)) == 0 })
	// Saving forgets a confirmed stop, and the machine's announcement of its result would then note it as new.
	defer jm.keepStops()
	return jm.stops.unconfirmed(keep)
}

// UnreachedOf waits briefly for the machines that a revocation affects, and returns those that may still run work
// of the operator, or that are the revoked peer or lie behind it.
func (jm *Manager) UnreachedOf(ctx context.Context, id pki.Identity) []*apipb.Unreached {
	jm.Review()
	if id.Role == pki.Operator {
		return jm.describe(jm.awaitStops(ctx, confirmTime, func(st *stop, _ string) bool {
			return st.Operator == id.Name
		}))
	}
	return jm.describe(jm.awaitStops(ctx, 0, func(_ *stop, peer string) bool { return peer == id.Name }))
}

// StopForMaintenance stops the work that the new maintenance of some machines forbids. It returns the jobs that await
// them, and after a brief wait the machines of these jobs that could not be told.
func (jm *Manager) StopForMaintenance(ctx context.Context, machines []string) (jobs []string, _ []*apipb.Unreached) {
	for _, r := range jm.listReviewed() {
		if slices.ContainsFunc(machines, func(m string) bool {
			return r.Run.Pending(m) && jm.judge.Why(r.work, m) == recheck.ErrMaintenance
		}) {
			jobs = append(jobs, r.Run.Plan.ID.String())
		}
	}
	slices.Sort(jobs)
	jm.Review()
	return jobs, jm.describe(jm.awaitStops(ctx, confirmTime, func(st *stop, _ string) bool {
		return slices.Contains(jobs, st.Job)
	}))
}

// describe lists the machines that can still start or run an order. A stream cannot outlive its connection, and
// samples that nobody reads do no harm.
func (jm *Manager) describe(news []stopNews) (out []*apipb.Unreached) {
	for _, n := range news {
		h, machines := jm.stops.headOf(n.stop), jm.Directory.OmitRetired(n.machines())
		isHarmless := h.Kind.Interactive() || h.Method == metric.WatchMethod
		if !isHarmless && !h.isOver(time.Now()) && len(machines) > 0 {
			out = append(out, &apipb.Unreached{
				Job: h.Job, Kind: string(h.Kind), Operator: h.Operator, Method: h.Method,
				Machines: target.Fold(machines), StartsMs: apipb.Millis(h.Starts), UntilMs: apipb.Millis(h.Until),
			})
		}
	}
	slices.SortFunc(out, func(a, b *apipb.Unreached) int { return cmp.Compare(a.Job, b.Job) })
	return out
}

// Limits of the notices about machines that were not reached.
const (
	maxNotices     = 10
	maxNoticeNames = 300 // It counts bytes.
)

// Notices names the machines that may run work that was cancelled or is no longer allowed.
func (jm *Manager) Notices() (out []*apipb.Notice) {
	settled := func(st *stop, _ string) bool { return st.telling == 0 || time.Since(st.since) > confirmTime }
	var all []string
	for cause, news := range jm.groupByCause(jm.stops.unconfirmed(settled)) {
		for _, u := range jm.describe(news) {
			all = append(all, fmt.Sprintf("%s may still run the stopped job %s (%s of %s); %s",
				truncate.Marked(u.Machines, maxNoticeNames), u.Job, u.Method, u.Operator, adviceFor(cause, u)))
		}
	}
	for _, text := range all[:min(len(all), maxNotices)] {
		out = append(out, &apipb.Notice{Subject: "unreached", Level: apipb.NoticeWarning, Text: text})
	}
	if more := len(all) - maxNotices; more > 0 {
		text := fmt.Sprintf("machines may still run %d more stopped jobs", more)
		out = append(out, &apipb.Notice{Subject: "unreached", Level: apipb.NoticeWarning, Text: text})
	}
	return out
}

// The causes for which a peer has not confirmed a stop.
const (
	peerAway = iota
	peerReplaced
	causes
)

func (jm *Manager) groupByCause(news []stopNews) (out [causes][]stopNews) {
	for _, n := range news {
		for cause := range out {
			peers := maps.Clone(n.peers)
			maps.DeleteFunc(peers, func(peer string, _ []string) bool { return findCause(peer) != cause })
			if len(peers) > 0 {
				out[cause] = append(out[cause], stopNews{stop: n.stop, peers: peers})
			}
		}
	}
	return out
}

// findCause returns why a peer has not confirmed.
func findCause(peer string) int {
	if peer == formerPeer {
		return peerReplaced
	}
	return peerAway
}

func adviceFor(cause int, u *apipb.Unreached) string {
	if cause == peerReplaced {
		return "the machine that was replaced still has the order; reconnect it or shut it down before " + deadlineOf(u)
	}
	return "reconnect or shut down the affected machines before " + deadlineOf(u)
}

func deadlineOf(u *apipb.Unreached) string {
	if starts := time.UnixMilli(u.StartsMs); time.Now().Before(starts) {
		return starts.UTC().Format("2006-01-02 15:04 UTC")
	}
	return "it starts"
}
