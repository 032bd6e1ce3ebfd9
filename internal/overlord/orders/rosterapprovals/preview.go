package rosterapprovals

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Preview serves dominion.v1.RosterPreviewService. All fields are required.
type Preview struct {
	Keeper    *Keeper
	Rules     *sharedrules.Keeper
	Schedules *scheduler.Keeper
}

// PreviewRoster implements RosterPreviewServiceHandler.
func (p Preview) PreviewRoster(
	ctx context.Context, req *apipb.PreviewRosterRequest,
) (*apipb.PreviewRosterResponse, error) {
	k := p.Keeper
	old := k.newest()
	if !mayRead(ctx, old) {
		return nil, call.Errorf(call.Denied, "no roster is in force, or you may not read it")
	}
	draft, err := roster.Parse(req.Text)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}

	change := roster.NewChange(old.Roster, draft)
	out := &apipb.PreviewRosterResponse{HasSubOverlords: len(k.Fleet.Subs()) > 0}
	k.addStopped(ctx, out, change, roster.Schedule, p.Schedules.ListPending(ctx))
	k.addStopped(ctx, out, change, roster.Rules, k.dropUnprotected(ctx, p.Rules.ListPending(ctx, k.listKnown())))
	k.addStopped(ctx, out, change, roster.Order, k.Jobs.ListPending(ctx))
	k.addStoppedRequests(ctx, out, change)
	k.addGrantedRequests(ctx, out, change)
	slices.SortFunc(out.Stopped, func(a, b *apipb.StoppedWork) int {
		return cmp.Or(cmp.Compare(b.Kind, a.Kind), cmp.Compare(a.Name, b.Name))
	})
	return out, nil
}

// knowsArguments reports whether the caller can read the arguments of an operator's work anyway.
func knowsArguments(ctx context.Context, operator string) bool {
	c := caller.From(ctx)
	return c.Local || c.Name == operator
}

// dropUnprotected removes the machines that are known to have no roster from some rules. The overlord does not apply
// the roster to rules, so those machines keep them.
func (k *Keeper) dropUnprotected(ctx context.Context, list []recheck.Pending) []recheck.Pending {
	if len(list) == 0 {
		return nil
	}
	protected := k.ListProtected(ctx)
	isOpen := func(name string) bool {
		_, isProtected := slices.BinarySearch(protected, name)
		return !isProtected
	}
	for i, p := range list {
		list[i].Machines = slices.DeleteFunc(slices.Clone(p.Machines), isOpen)
	}
	return list
}

// findLoss tries several starts of a schedule if a window may decide, so that the time of the edit does not.
// They are the runs of the next year, at most about one an hour. If only some are denied, the list says "may stop".
func (k *Keeper) findLoss(ctx context.Context, change *roster.Change, p recheck.Pending) (first roster.Loss) {
	var firstAt time.Time
	goesOn := false
	k.judge.TryStarts(p, func(at time.Time, try func(*roster.Roster) *roster.Verdict) bool {
		loss := change.FindLoss(try, knowsArguments(ctx, p.Work.Operator))
		if first.Machines == nil {
			first, firstAt = loss, at
		}
		goesOn = goesOn || loss.IsAllowed
		return ctx.Err() == nil && (first.Machines == nil || !goesOn)
	})
	if first.Machines != nil && goesOn && !first.IsUncertain {
		first.IsUncertain = true
		first.Why = fmt.Sprintf("some runs are denied, such as the one at %s: %s", phrase.StampOf(&firstAt), first.Why)
	}
	return first
}

func (k *Keeper) addStopped(
	ctx context.Context, out *apipb.PreviewRosterResponse, change *roster.Change, kind string, list []recheck.Pending,
) {
	for _, p := range list {
		loss := k.findLoss(ctx, change, p)
		seen := caller.ViewOf(ctx).Select(policy.Names, loss.Machines)
		switch {
		case len(loss.Machines) == 0:
		case p.IsHidden || len(seen) == 0:
			out.Hidden++
		default:
			out.Stopped = append(out.Stopped, &apipb.StoppedWork{
				Kind: kind, Name: p.Name, Operator: p.Work.Operator, Machines: target.Fold(seen), Reason: loss.Why,
				Uncertain: loss.IsUncertain,
			})
		}
	}
}

// addStoppedRequests adds the open requests that could no longer be granted, or would lose their approval.
func (k *Keeper) addStoppedRequests(ctx context.Context, out *apipb.PreviewRosterResponse, change *roster.Change) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	visible := k.selectLocked(ctx, "")
	for _, r := range k.requests.all {
		// The scheduler has an approved schedule.
		if !r.isOpen() || r.evidence.Kind == roster.Schedule && r.stored.State == roster.Approved {
			continue
		}
		try := func(v *roster.Roster) *roster.Verdict { return k.tryRequest(r.stored, v) }
		switch loss := change.FindLoss(try, knowsArguments(ctx, r.evidence.Author)); {
		case len(loss.Machines) == 0:
		case !slices.Contains(visible, r) && !caller.ViewOf(ctx).HasAll(policy.Jobs):
			out.Hidden++
		default:
			out.Stopped = append(out.Stopped, &apipb.StoppedWork{
				Kind: "request", Name: r.id, Operator: r.evidence.Author, Reason: loss.Why, Uncertain: loss.IsUncertain,
			})
		}
	}
}

// addGrantedRequests adds the waiting requests that would go ahead without a further approval.
func (k *Keeper) addGrantedRequests(ctx context.Context, out *apipb.PreviewRosterResponse, change *roster.Change) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	visible := k.selectLocked(ctx, "")
	for _, r := range k.requests.all {
		if r.stored.State != roster.Waiting {
			continue
		}
		grants := func(v *roster.Roster) bool {
			m := proto.CloneOf(r.stored)
			_, err := k.assess(m, &roster.Version{Roster: v})
			return err == nil && m.State == roster.Approved
		}
		isPossible, isCertain := change.FindGain(grants, knowsArguments(ctx, r.evidence.Author))
		switch {
		case !isPossible:
		case !slices.Contains(visible, r) && !caller.ViewOf(ctx).HasAll(policy.Jobs):
			out.HiddenGranted++
		default:
			out.Granted = append(out.Granted, &apipb.GrantedRequest{
				Id: r.id, Operator: r.evidence.Author, Summary: r.stored.Summary, Uncertain: !isCertain,
			})
		}
	}
	slices.SortFunc(out.Granted, func(a, b *apipb.GrantedRequest) int { return cmp.Compare(a.Id, b.Id) })
}

// tryRequest denies a request as a whole if a roster would end it, or take its approval away.
func (k *Keeper) tryRequest(stored *apipb.ApprovalRequest, r *roster.Roster) *roster.Verdict {
	m := proto.CloneOf(stored)
	_, err := k.assess(m, &roster.Version{Roster: r})
	switch whole := []string{policy.Anywhere}; {
	case err != nil:
		return &roster.Verdict{Denied: whole, Why: call.DetailOf(err)}
	case stored.State == roster.Approved && m.State != roster.Approved:
		return &roster.Verdict{Denied: whole, Why: "it would need approval again, because " + m.Detail}
	}
	return new(roster.Verdict)
}
