package uplink

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/store"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

const overTime = 30 * time.Second // timeout for the parent's answer to session.orders

// CancelEndedOrders cancels the jobs that the parent cancelled while there was no session. Of those that it gave up
// on, it ends only the calls that have not started, which could otherwise begin much later.
// While the parent is busy or its store fails, it asks again, because this session may last for weeks.
func (l *Link) CancelEndedOrders() {
	// The next session asks by itself.
	final := []call.Code{call.NoSession, call.SessionLost}
	backoff := retry.Backoff{First: time.Second, Most: overTime}
	for {
		err := l.cancelEndedOnce()
		if err == nil {
			return
		}
		l.Log.Debug("cannot ask the parent which orders have finished", "parent", l.Parent.Name, "error", err)
		if slices.Contains(final, call.CodeOf(err)) || backoff.Wait(l.Life) != nil {
			return
		}
	}
}

func (l *Link) cancelEndedOnce() error {
	open := slices.DeleteFunc(l.Jobs.Table.All(), func(r *jobs.Running) bool { return !r.Run.Plan.Part })
	for page := range slices.Chunk(open, session.MaxOrders) {
		args := session.OrdersArgs{Jobs: make([]string, len(page)), TakesDoubts: true, TakesGivenUp: true}
		for i, r := range page {
			args.Jobs[i] = r.Run.Plan.Order.Job.String()
		}
		ctx, cancel := context.WithTimeout(l.Life, overTime)
		var out session.OrdersResult
		err := l.Parent.Agent.Ask(ctx, session.MethodOrders, args, &out)
		cancel()
		if err != nil {
			return err
		}
		for _, r := range page {
			// An order that does not wait has begun wherever it will, so a doubt is no reason to break it off.
			if id := r.Run.Plan.Order.Job.String(); slices.Contains(out.Over, id) || r.Run.Plan.Wait && slices.Contains(out.Doubted, id) {
				l.Log.Info("order withdrawn, because it is no longer running on the parent overlord", "job",
					r.Run.Plan.ID.String(), "parent", l.Parent.Name)
				l.Jobs.Withdraw(r, l.Parent.Name)
			} else if r.Run.Plan.Steps != nil && slices.Contains(out.Doubted, id) {
				r.StopAfterRestore()
			} else if slices.Contains(out.GivenUp, id) {
				l.Log.Info("the parent abandoned an order; only calls that have already started continue", "job",
					r.Run.Plan.ID.String(),
					"parent", l.Parent.Name)
				r.RefuseUnstarted(l.Parent.Name)
			}
		}
	}
	return nil
}

// OrdersOver answers session.orders.
func (l *Link) OrdersOver(ctx context.Context, s *session.Session, args []byte) (session.OrdersResult, error) {
	var in session.OrdersArgs
	var out session.OrdersResult
	if s.Peer().Role != pki.Overlord {
		return out, call.Errorf(call.NotFound, "machines may not call %q", session.MethodOrders)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return out, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.Jobs) > session.MaxOrders {
		return out, call.Errorf(call.Invalid, "too many orders in one request: %d (the limit is %d)",
			len(in.Jobs), session.MaxOrders)
	}
	for _, text := range in.Jobs {
		id, err := call.ParseJobID(text)
		if err != nil {
			return out, call.Errorf(call.Invalid, "%v", err)
		}
		over, cancelled, err := l.isOver(ctx, id)
		if err != nil {
			return out, err
		}
		doubted, err := l.Jobs.IsDoubted(ctx, id)
		switch {
		case err != nil:
			return out, err
		case over && !cancelled && !doubted && in.TakesGivenUp:
			out.GivenUp = append(out.GivenUp, text)
		case over, doubted && !in.TakesDoubts:
			out.Over = append(out.Over, text)
		case doubted:
			out.Doubted = append(out.Doubted, text)
		}
		if doubted && !over {
			l.Jobs.NoteWithdrawn(id, s.Peer().Name)
		}
	}
	return out, nil
}

// isOver reports whether this overlord has stopped waiting for an order's results, and whether it was
// cancelled. An unknown order is not over, because the store may be an old copy.
func (l *Link) isOver(ctx context.Context, order call.JobID) (over, cancelled bool, err error) {
	if open := l.Jobs.Table.Of(order); len(open) > 0 {
		over = !slices.ContainsFunc(open, func(r *jobs.Running) bool { return !r.Run.Cancelled() })
		return over, over, nil
	}
	j, err := l.Storage.DB.Job(ctx, order)
	if errors.Is(err, store.ErrNotFound) {
		return false, false, nil
	}
	return err == nil && !j.Closed.IsZero(), !j.Cancelled.IsZero(), err
}
