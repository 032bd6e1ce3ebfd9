package core

import (
	"context"
	"errors"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// PartList has all parts of an overlord. Its methods call a hook of each part that has it, in their order.
type PartList []Part

// RosterGuard checks work against the roster and its requests for an approval.
type RosterGuard interface {
	// AdmitOrder refuses an operator's order that the roster denies.
	AdmitOrder(context.Context, *job.Plan) error
	// AdmitSchedule refuses evidence whose approvals no longer count.
	AdmitSchedule(e *roster.Evidence, signed, removed time.Time) error
	// ListProtected returns the sorted machines that have a roster, or may have one.
	ListProtected(context.Context) []string
}

// Roster returns the guard. It panics if no part has one, because a check must never be skipped.
func (all PartList) Roster() RosterGuard {
	for i := range all {
		if guard := all[i].Roster; guard != nil {
			return guard
		}
	}
	panic("the overlord was built without a component that enforces the roster")
}

// NoteJobStart calls Part.OnJobStart.
func (all PartList) NoteJobStart(order call.JobID) {
	for i := range all {
		if hook := all[i].OnJobStart; hook != nil {
			hook(order)
		}
	}
}

// NoteAnswer calls Part.OnAnswer.
func (all PartList) NoteAnswer(s *session.Session, code call.Code) {
	for i := range all {
		if hook := all[i].OnAnswer; hook != nil {
			hook(s, code)
		}
	}
}

// NoteSuccess calls Part.OnSuccess.
func (all PartList) NoteSuccess(ctx context.Context, p *job.Plan, machines []string) {
	for i := range all {
		if hook := all[i].OnSuccess; hook != nil {
			hook(ctx, p, machines)
		}
	}
}

// NoteOtherLists calls Part.OnOtherLists.
func (all PartList) NoteOtherLists(s *session.Session) {
	for i := range all {
		if hook := all[i].OnOtherLists; hook != nil {
			hook(s)
		}
	}
}

// ReviewWork calls each Part.ReviewWork.
func (all PartList) ReviewWork(ctx context.Context, sub string) (err error) {
	for i := range all {
		if hook := all[i].ReviewWork; hook != nil {
			err = errors.Join(err, hook(ctx, sub))
		}
	}
	return err
}

// ListProblemsForParent joins the answers of Part.ProblemsForParent.
func (all PartList) ListProblemsForParent(ctx context.Context) (problems []*apipb.Notice) {
	for i := range all {
		if hook := all[i].ProblemsForParent; hook != nil {
			problems = append(problems, hook(ctx)...)
		}
	}
	return problems
}

// ListNotices joins the answers of Part.Notices.
func (all PartList) ListNotices() (notices []*apipb.Notice) {
	for i := range all {
		if hook := all[i].Notices; hook != nil {
			notices = append(notices, hook()...)
		}
	}
	return notices
}
