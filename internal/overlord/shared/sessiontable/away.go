package sessiontable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/errtext"
	"dominion/internal/text/release"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/target"
)

// ExpectRestart marks the machines that answered reboot.now and are about to restart.
func (f *Fleet) ExpectRestart(p *job.Plan, g job.Group) {
	if p.Order.Method != "reboot.now" {
		return
	}
	var in struct {
		Delay  string `json:"delay"`
		Wait   bool   `json:"wait"`
		DryRun bool   `json:"dry_run"`
	}
	if json.Unmarshal(p.Args, &in) != nil || in.Wait || in.DryRun {
		return
	}
	if out := (struct{ Changed bool }{true}); json.Unmarshal(g.Output, &out) == nil && !out.Changed {
		return // with if_wanted, these machines need no restart
	}
	delay, _ := time.ParseDuration(in.Delay) // zero if it was left out
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range g.Names {
		if m := f.known[name]; m != nil {
			m.Restart = time.Now().Add(delay)
		}
	}
}

// Absent yields the machines that have lost their session. It holds the read lock while it iterates.
func (f *Fleet) Absent(yield func(name string, m *State) bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for name, m := range f.known {
		if m.Session == nil && !m.Since.IsZero() && !yield(name, m) {
			return
		}
	}
}

// EndReason explains to a user why a session ended.
func EndReason(err error) string {
	if errors.Is(err, session.ErrDead) {
		return errtext.NoHeartbeat + session.DeadAfter.String()
	}
	if g, ok := errors.AsType[*session.Goaway](err); ok {
		if g.Code == call.Unavailable {
			return errtext.AgentStopped
		}
		return "agent left: " + truncate.Line(g.Reason, MaxRefusal)
	}
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code != call.SessionLost {
		return truncate.Line(e.Detail, MaxRefusal)
	}
	return errtext.ConnectionLost
}

// AwayText returns a text such as "away since 04:19 UTC (agent stopped)".
func AwayText(since, now time.Time, why string) string {
	layout := "15:04 UTC"
	if since.UTC().Format(time.DateOnly) != now.UTC().Format(time.DateOnly) {
		layout = time.DateOnly + " " + layout
	}
	return fmt.Sprintf("away since %s (%s)", since.UTC().Format(layout), why)
}

// AddPresence adds the absent and the cloned machines to a status.
func (f *Fleet) AddPresence(out *apipb.StatusResponse, planned ...string) {
	const named = 10
	f.mu.RLock()
	defer f.mu.RUnlock()
	out.Away = uint64(len(f.known) - f.up)
	for _, name := range planned { // These are sorted, and in maintenance.
		if m := f.known[name]; m != nil && m.Session == nil {
			out.Away--
		}
	}
	var away []string
	for i := 0; i < len(f.names) && len(away) < min(named, int(out.Away)); i++ {
		if _, excused := slices.BinarySearch(planned, f.names[i]); !excused && f.known[f.names[i]].Session == nil {
			away = append(away, f.names[i])
		}
	}
	out.AwayNames, out.ClonedNames = target.Fold(away), target.Fold(slices.Collect(maps.Keys(f.clones)))
}

// Restore loads from stored rows and events when and why machines left, and which are cloned. alive is the
// previous process's last heartbeat in Unix milliseconds. It returns the machines whose sessions ended
// with that process.
func (f *Fleet) Restore(rows []store.Minion, alive int64, open []store.Event) (cut []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range rows {
		if m := f.known[r.Name]; m != nil && !r.LastSeen.IsZero() {
			if m.Since, m.Reason = r.LastSeen, r.Away; r.Away == "" {
				m.Since, m.Reason = time.UnixMilli(max(alive, apipb.Millis(r.LastSeen))), NotBackYet
				cut = append(cut, r.Name)
			}
			if release.IsUnsupported(r.AgentVersion) {
				f.addUnsupportedLocked(r.Name, r.AgentVersion)
			}
		}
	}
	for _, e := range open {
		if m := f.known[e.Machine]; m != nil && e.Name == CloneEvent {
			f.clones[e.Machine] = &clone{key: e.Value, text: e.Text, mostTwins: 1, seen: time.Now()}
			f.cloneVersion++
		}
	}
	f.expected = slices.Clone(cut)
	f.expectedBy = time.Now().Add(returnWait)
	outage := max(time.Since(time.UnixMilli(alive)), 0)
	f.dueBy = f.expectedBy.Add(min(outage, longestPause))
	return cut
}

const (
	// returnWait is how long after Restore a request waits for the peers. After a short outage, they retry within 2 s.
	returnWait = 3 * time.Second
	// longestPause limits a peer's pause between two attempts, which is otherwise as long as the outage has been.
	longestPause = 30 * time.Second

	// A peer that leaves during a job gets so long to restart. A sub-overlord's host may need to boot.
	agentRestartTime = 10 * time.Second
	subRestartTime   = 90 * time.Second
)

// FindReturnEnd returns until when an order that was given at some time waits for a peer without a session: because
// this overlord has just started, or because the peer has left since then. The result may be zero or in the past.
func (f *Fleet) FindReturnEnd(name string, given time.Time) time.Time {
	f.mu.RLock()
	defer f.mu.RUnlock()
	switch m := f.known[name]; {
	case m == nil, m.Session != nil, m.Since.IsZero():
		return time.Time{}
	case m.Reason == NotBackYet:
		return f.dueBy
	case m.Since.Before(given):
		return time.Time{}
	case m.Sub:
		return m.Since.Add(subRestartTime)
	default:
		return m.Since.Add(agentRestartTime)
	}
}

// AwaitExpected waits until the peers of the previous process are back, but only in the first seconds after Restore.
// A request that calls it does not take a restart of the overlord for an outage of the machines.
func (f *Fleet) AwaitExpected(ctx context.Context) {
	f.mu.RLock()
	names := f.expected
	end := f.expectedBy
	f.mu.RUnlock()

	ctx, stop := context.WithDeadline(ctx, end)
	defer stop()
	for _, name := range names {
		if ctx.Err() != nil {
			return
		}
		if arrival := f.Arrival(name); arrival != nil {
			select {
			case <-arrival:
			case <-ctx.Done():
			}
		}
	}
}

// AwayOf returns a plan's machines and sub-overlords that have no session, if the order waits for them.
func (f *Fleet) AwayOf(p *job.Plan) []string {
	if !p.Wait {
		return nil
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make(map[string]bool)
	add := func(name string) {
		if m := f.known[name]; m != nil && m.Session == nil {
			out[name] = true
		}
	}
	for _, n := range p.Machines() {
		add(n)
	}
	for _, b := range p.Reach.GetBelow() {
		add(b.Name)
	}
	return slices.Sorted(maps.Keys(out))
}
