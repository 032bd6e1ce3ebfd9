package jobs

import (
	"context"
	"maps"
	"slices"
	"sync"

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
	case len(a.Waits) <= maxNotes:
		c.replaceWaits(a.Waits)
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

func (c *hopCall) replaceWaits(waits map[string]string) {
	run := c.r.Run
	c.r.waits.forget(c)
	for text, folded := range waits {
		at, _, _ := run.Plan.Scope.Find(folded) // A malformed list shows nothing.
		for _, i := range at {
			if machine := run.Plan.Machines()[i]; run.Routes.Through(machine, c.hop) {
				c.r.waits.set(machine, text, c)
			}
		}
	}
}

// listWaits returns the machines without a result, by what they wait for.
func (r *Running) listWaits() map[string][]string {
	r.waits.mu.Lock()
	defer r.waits.mu.Unlock()
	machines := make(map[string][]string)
	for machine, w := range r.waits.byMachine {
		if r.Run.Awaits(machine) {
			machines[w.text] = append(machines[w.text], machine)
		}
	}
	return machines
}

// readNotes returns the notes of a job. Warnings are a part of results, so they need the right to read outputs.
func (jm *Manager) readNotes(ctx context.Context, j store.Job) (*apipb.JobNotes, error) {
	var waits map[string][]string
	if r := jm.Table.job(j.ID); r != nil {
		waits = r.listWaits()
	}

	groups, err := jm.Storage.DB.Warnings(ctx, j.ID)
	if len(groups) == 0 || jm.checkOutputs(ctx, j, jm.findView(ctx, j)) != nil {
		return newNotes(waits, nil), err
	}
	warnings := make(map[string][]string)
	for _, g := range groups {
		names, _ := target.Unfold(g.Folded) // A damaged list shows nothing.
		text := truncate.Line(g.Detail, maxNote)
		warnings[text] = append(warnings[text], names...)
	}
	return newNotes(waits, warnings), err
}

// newNotes returns nil if there are no notes.
func newNotes(waits, warnings map[string][]string) *apipb.JobNotes {
	if len(waits)+len(warnings) == 0 {
		return nil
	}
	return &apipb.JobNotes{Waits: foldNotes(waits), Warnings: foldNotes(warnings)}
}

func foldNotes(machines map[string][]string) map[string]string {
	folded := make(map[string]string)
	for _, text := range slices.Sorted(maps.Keys(machines))[:min(len(machines), maxNotes)] {
		folded[text] = target.Fold(machines[text])
	}
	return folded
}
