package overlord

import (
	"cmp"
	"context"

	"dominion/api/apipb"
)

func (o *Overlord) adviseStrictOrders() []*apipb.Notice {
	if o.Config.StrictOrders {
		return nil
	}
	return []*apipb.Notice{{
		Subject: "mistakes", Level: apipb.NoticeAdvice,
		Text: "only get a warning; to refuse them, set strict_orders: true in overlord.yaml and restart",
	}}
}

// raiseNotices keeps one event open for each subject that has a problem.
func (o *Overlord) raiseNotices(ctx context.Context) error {
	o.updateSettled()
	return o.events.RaiseNotices(ctx, append(o.AllParts.ListNotices(), o.jobs.Cleanups.SumUp(ctx)...))
}

// listOwnProblems returns the problems of dominion status for the parent, which lists the machines' states itself.
func (o *Overlord) listOwnProblems(ctx context.Context) (all []*apipb.Notice) {
	add := func(subject, level, text string) {
		if text != "" {
			all = append(all, &apipb.Notice{Subject: subject, Level: level, Text: text})
		}
	}
	add("audit", apipb.NoticeFailure, o.Storage.AuditProblem())
	add("store", apipb.NoticeFailure, cmp.Or(o.Storage.Problem(), o.jobs.DiskProblem()))
	add("warning", apipb.NoticeWarning, o.warnings(ctx))

	for _, n := range o.AllParts.ListNotices() {
		if n.IsProblem() {
			all = append(all, n)
		}
	}

	_, late := o.certs.EndsPB()
	for _, end := range late {
		add("ending", apipb.NoticeWarning, end.Text)
	}
	for _, text := range o.hosts.PolicyWarnings() {
		add("policy", apipb.NoticeWarning, text)
	}
	return all
}
