package jobs

import (
	"cmp"
	"context"
	"encoding/json"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/wire/session"
)

// This file stops the orders that are not in Table because of a restore: see IsDoubted.

// StopAfterRestore lets only the running calls and the cleanup of steps go on, because the parent doubts the order.
func (r *Running) StopAfterRestore() {
	r.refuse(recheck.Refusal{Machines: r.Run.Plan.Machines(), Why: errDoubted, AllowsCleanup: true})
	r.jm.keepStops()
}

// cancelLost cancels an order that the store has lost, and returns the machines that had it. Only root on this host
// may, since nobody knows whose order it is.
func (jm *Manager) cancelLost(ctx context.Context, id call.JobID, notFound error) ([]string, error) {
	c := caller.From(ctx)
	if isDoubted, err := jm.IsDoubted(ctx, id); !isDoubted || !c.Local {
		return nil, cmp.Or(err, notFound)
	}

	had, err := jm.withdrawn.Cancel(ctx, &jm.Fleet, id, confirmTime)
	if len(had) == 0 {
		return nil, cmp.Or(err, notFound)
	}

	return had, jm.auditLostCancel(ctx, id)
}

func (jm *Manager) auditLostCancel(ctx context.Context, id call.JobID) error {
	note := jm.Storage.NewStopNote(unstoredstops.JobCancel, caller.From(ctx).Actor(), id.String())
	record := &auditpb.Record{Actor: note.Actor, Action: "job.cancel", Subject: id.String(), Detail: "lost in a restore"}
	return jm.auditStop(ctx, note, record)
}

func (jm *Manager) auditStop(ctx context.Context, note *unstoredstops.Note, record *auditpb.Record) error {
	return jm.Storage.RetryStop(note, func(ctx context.Context) error { return jm.Storage.Record(ctx, record) })(ctx)
}

// answerStop is StopForParent, unless the order is doubted.
func (jm *Manager) answerStop(ctx context.Context, raw []byte) (session.StopResult, error) {
	out, err := jm.StopForParent(ctx, jm.Parent.Name, raw)
	if err != nil {
		return out, err
	}

	var in session.StopArgs
	_ = json.Unmarshal(raw, &in) // StopForParent has checked the arguments.
	id, _ := call.ParseJobID(in.Job)
	if isDoubted, err := jm.IsDoubted(ctx, id); !isDoubted {
		return out, err
	}
	return relayLost(ctx, &jm.Fleet, id, in.Refused, belowTime)
}
