package cleanups

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Limits of texts, in bytes.
const (
	maxShownNames = 300
	maxReason     = 256
)

// closable has the beginnings of the names of events that an operator may close. Any other event follows a state.
var closable = []string{eventPrefix, "repeated-", "unexpected-"}

// ListNotices returns the line of status for the caller's machines. Each has an event already.
func (k *Keeper) ListNotices(ctx context.Context) []*apipb.Notice {
	open, _, err := k.events.SelectOpen(ctx, "*", eventPrefix)
	if err != nil {
		k.Log.Warn("cannot read the open events", "error", err) // Status reports the store's problem itself.
	}
	if len(open) == 0 {
		return nil
	}
	return describeMachines(listMachines(open))
}

// CloseEvents implements CleanupServiceHandler.
func (k *Keeper) CloseEvents(ctx context.Context, r *apipb.CloseEventsRequest) (*apipb.CloseEventsResponse, error) {
	name := r.Name
	isClosable := slices.ContainsFunc(closable, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	if name != "" && !isClosable {
		return nil, call.Errorf(call.Invalid, "the event %.80q cannot be closed manually; it closes automatically "+
			"when its cause is resolved", name)
	}
	if r.Target == "" {
		return nil, call.Errorf(call.Invalid, "a target is required")
	}

	open, machines, err := k.events.SelectOpen(ctx, r.Target, closable...)
	if err != nil {
		return nil, err
	}
	open = slices.DeleteFunc(open, func(e store.Event) bool {
		isOfRule := e.Source != eventstore.OwnSource && e.Way == "" // A site may have given a rule such a name.
		return isOfRule || name != "" && e.Name != name
	})
	if len(open) > 0 {
		machines = listMachines(open)
	}

	right := policy.Request{Calls: policy.CallsOf(policy.CloseEvents.Name), Count: len(machines), At: time.Now()}
	if err := k.access.AdmitOn(ctx, right, machines, foldShort(machines)); err != nil {
		return nil, err
	}
	if err := k.storeClosing(ctx, open, truncate.Line(mask.Text(r.Reason), maxReason)); err != nil {
		return nil, err
	}

	for i := range open {
		open[i].Open = false
	}
	return &apipb.CloseEventsResponse{Closed: eventstore.Describe(open)}, nil
}

// storeClosing adds an ok to each event, and audits that.
func (k *Keeper) storeClosing(ctx context.Context, open []store.Event, reason string) error {
	c, now := caller.From(ctx), time.Now()
	var last int64
	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for _, e := range open {
			detail := strings.TrimSuffix("closed "+e.Name+" ("+e.Value+"): "+reason, ": ")
			record := &auditpb.Record{Actor: c.Actor(), Action: "events.close", Subject: "minion/" + e.Machine, Detail: detail}
			if _, err = tx.Audit(record); err != nil {
				return err
			}

			e.Level, e.Text = int(event.OK), "closed by "+c.Name
			e.Time, e.Since, e.Received = now, now, now
			if last, err = tx.AddNewEvent(ctx, e); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		k.events.Stored(last)
	}
	return err
}

func listMachines(rows []store.Event) (machines []string) {
	for _, e := range rows {
		machines = append(machines, e.Machine)
	}
	slices.Sort(machines)
	return slices.Compact(machines)
}

func foldShort(names []string) string {
	return truncate.Marked(target.Readable(target.Fold(names)), maxShownNames)
}
