package overview

import (
	"cmp"
	"context"

	"dominion/api/apipb"
)

// RaiseNotices keeps one event open for each subject that has a problem.
func (r *Reporter) RaiseNotices(ctx context.Context) error {
	r.UpdateSettled()
	return r.Events.RaiseNotices(ctx, append(r.AllParts.ListNotices(), r.Jobs.Cleanups.SumUp(ctx)...))
}

// listOwnProblems returns the problems of dominion status for the parent, which lists the machines' states itself.
func (r *Reporter) listOwnProblems(ctx context.Context) (all []*apipb.Notice) {
	add := func(subject, level, text string) {
		if text != "" {
			all = append(all, &apipb.Notice{Subject: subject, Level: level, Text: text})
		}
	}
	add("audit", apipb.NoticeFailure, r.Storage.AuditProblem())
	add("store", apipb.NoticeFailure, cmp.Or(r.Storage.Problem(), r.Jobs.DiskProblem()))
	add("warning", apipb.NoticeWarning, r.warnings(ctx))

	for _, n := range r.AllParts.ListNotices() {
		if n.IsProblem() {
			all = append(all, n)
		}
	}

	_, late := r.Certs.EndsPB()
	for _, end := range late {
		add("ending", apipb.NoticeWarning, end.Text)
	}
	for _, text := range r.Hosts.PolicyWarnings() {
		add("policy", apipb.NoticeWarning, text)
	}
	return all
}

// adviseAddress asks for the public address of a container, whose own address machines can rarely reach.
func (r *Reporter) adviseAddress() []*apipb.Notice {
	if !r.Config.InContainer || r.Config.Address != "" || len(r.Config.Names) > 0 {
		return nil
	}
	return []*apipb.Notice{{
		Subject: "address", Level: apipb.NoticeAdvice,
		Text: "the install command uses the container's internal address; start the overlord with --address HOST",
	}}
}
