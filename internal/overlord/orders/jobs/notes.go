package jobs

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Machines choose the texts of notes, so these limits apply.
const (
	maxNotes = 20  // texts of one kind, for one job
	maxNote  = 200 // bytes
)

// waitTable has what the calls of a job wait for. It is not stored, because a restarted overlord asks again.
type waitTable struct {
	mu        sync.Mutex
	byMachine map[string]wait
}

type wait struct {
	text string
	via  *hopCall // via is nil if the machine has said so itself.
}

// set notes what a machine waits for. An empty text says that it does not wait.
func (t *waitTable) set(machine, text string, via *hopCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if text == "" {
		delete(t.byMachine, machine)
		return
	}

	if t.byMachine == nil {
		t.byMachine = make(map[string]wait)
	}
	t.byMachine[machine] = wait{truncate.Line(text, maxNote), via}
}

func (t *waitTable) has(machine string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byMachine[machine].text != ""
}

// forget removes what a sub-overlord has said in one call.
func (t *waitTable) forget(via *hopCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byMachine, func(_ string, w wait) bool { return w.via == via })
}

// takeWaits handles an ACK with WAITS or WAITED. A sub-overlord sends the waits themselves, and a machine is asked for
// its own.
func (jm *Manager) takeWaits(s *session.Session, id uint64, a *fleetpb.Ack) {
	switch c := jm.Table.hop(id); {
	case c == nil || c.session != s:
	case a.State == fleetpb.Ack_WAITED:
		c.r.Run.NoteWaitedBelow(c.hop)
	case len(a.Waits) <= maxNotes && len(a.Offline) <= maxNotes:
		c.r.waits.replace(c, a.Waits)
		c.r.offline.replace(c, a.Offline)
	}

	if len(a.Jobs) != 1 || len(a.Jobs[0]) != len(call.JobID{}) {
		return
	}
	machine := s.Peer().Name
	switch r := jm.Table.awaiting(call.JobID(a.Jobs[0]), machine); {
	case r == nil:
	case a.State == fleetpb.Ack_WAITED:
		r.Run.NoteWaited(machine)
	default:
		r.Run.Finishing(machine)
	}
}

// replace takes all that a sub-overlord now says in one call.
func (t *waitTable) replace(c *hopCall, waits map[string]string) {
	run := c.r.Run
	t.forget(c)
	for text, folded := range waits {
		at, _, _ := run.Plan.Scope.Find(folded) // A malformed list shows nothing.
		for _, i := range at {
			if machine := run.Plan.Machines()[i]; run.Routes.Through(machine, c.hop) {
				t.set(machine, text, c)
			}
		}
	}
}

// list returns the machines without a result, by their texts.
func (t *waitTable) list(r *Running) map[string][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	machines := make(map[string][]string)
	for machine, w := range t.byMachine {
		if r.Run.Awaits(machine) {
			machines[w.text] = append(machines[w.text], machine)
		}
	}
	return machines
}

// readNotes returns the notes of a job. Warnings are a part of results, so they need the right to read outputs.
func (jm *Manager) readNotes(ctx context.Context, j store.Job) (*apipb.JobNotes, error) {
	r := jm.Table.job(j.ID)
	groups, err := jm.Storage.DB.Warnings(ctx, j.ID)
	if len(groups) == 0 || findStoredSecrecy(ctx, j).hides(nil) || jm.checkOutputs(ctx, j, jm.findView(ctx, j)) != nil {
		return newNotes(r, nil), err
	}
	warnings := make(map[string][]string)
	for _, g := range groups {
		names, _ := target.Unfold(g.Folded) // A damaged list shows nothing.
		text := truncate.Line(g.Detail, maxNote)
		warnings[text] = append(warnings[text], names...)
	}
	return newNotes(r, warnings), err
}

// newNotes returns nil if there are no notes. r is nil if the job is closed.
func newNotes(r *Running, warnings map[string][]string) *apipb.JobNotes {
	var waits, offline map[string][]string
	if r != nil {
		waits = r.waits.list(r)
		offline = groupOffline(r.Run.ListOffline(), r.offline.list(r))
	}
	if len(waits)+len(warnings)+len(offline) == 0 {
		return nil
	}
	return &apipb.JobNotes{Waits: foldNotes(waits), Warnings: foldNotes(warnings), Offline: foldNotes(offline)}
}

// groupOffline adds the machines that this overlord awaits to those that sub-overlords await, by time. If there are too
// many times, the machines of the later ones count under the last.
func groupOffline(own map[string]time.Time, byTime map[string][]string) map[string][]string {
	for machine, until := range own {
		key := until.UTC().Format(time.RFC3339)
		byTime[key] = append(byTime[key], machine)
	}

	times := slices.Sorted(maps.Keys(byTime))
	for i := maxNotes - 1; i < len(times)-1; i++ {
		byTime[times[i+1]] = append(byTime[times[i]], byTime[times[i+1]]...)
		delete(byTime, times[i])
	}
	return byTime
}

func foldNotes(machines map[string][]string) map[string]string {
	folded := make(map[string]string)
	for _, text := range slices.Sorted(maps.Keys(machines))[:min(len(machines), maxNotes)] {
		folded[text] = target.Fold(machines[text])
	}
	return folded
}
