package core

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// Part is what one capability adds to the daemon. Every field is optional. A Part is built before the store is open.
// It does nothing during the hold after a restore, unless it has AlsoInHold.
type Part struct {
	// Load reads the stored state, once policy, revocations and machines are known. An error stops the start.
	Load func(context.Context) error
	// Run works until its context ends.
	Run func(context.Context)
	// Tasks run while the daemon serves.
	Tasks []*Task

	// Mount adds services of the API, each with the given options. Only operators reach them.
	Mount func(mux *http.ServeMux, options connect.HandlerOption)
	// FromMachines has the session methods that machines and sub-overlords call.
	FromMachines []session.Route
	// FromParent has the session methods that a sub-overlord's parent calls.
	FromParent []session.Route
	// Admit may refuse a new session. It runs before the session gets any call, and must be quick for most.
	Admit func(context.Context, *session.Session) error
	// Arrived is told of each new session. It must not block.
	Arrived func(*session.Session)
	// Life says what the part does when a machine at any level arrives, is renamed, leaves or has a successor.
	Life directory.Hooks

	// Notices returns the lines for dominion status; a problem also opens an event. It is called as often as a
	// task, so it answers from memory or from a small file. After a start it may lack a problem until each of the Tasks
	// has run, and for a minute after the machines have connected: the event stays open until Core.IsSettled.
	Notices func() []*apipb.Notice
	// Collect adds the part's gauges to a request for /metrics. It takes no lock that is held while the store is used,
	// and returns when its context ends.
	Collect func(context.Context, *Scrape)
	// RestoreEffects returns the lines for dominion recover: what the end of the hold will do to the part's state. It
	// is called only during the hold, and may wait a few seconds for the connected machines.
	RestoreEffects func(context.Context) ([]*apipb.RestoreEffect, error)

	// Earlier parts call the hooks below through Core.AllParts.

	// Roster checks work against the roster. Exactly one part has it.
	Roster RosterGuard
	// ReviewWork stops the waiting work that is no longer allowed. It returns when a direct sub-overlord has heard
	// of that. sub may be empty.
	ReviewWork func(ctx context.Context, sub string) error
	// SignedWork returns the part's work that a change of rights can stop.
	SignedWork func(context.Context) []SignedWork
	// OnJobStart is told of each new job, once that is in the table of open jobs.
	OnJobStart func(order call.JobID)
	// OnAnswer is told of each result that a machine sends.
	OnAnswer func(*session.Session, call.Code)
	// OnSuccess is told of the machines on which an order has succeeded, before that is stored.
	OnSuccess func(ctx context.Context, p *job.Plan, machines []string)
	// OnOtherLists is told of a machine that holds revocations which this overlord's list lacks.
	OnOtherLists func(*session.Session)
	// ProblemsForParent returns problems that the parent's dominion status shows for this overlord.
	ProblemsForParent func(context.Context) []*apipb.Notice

	worksInHold bool
}

// AnswerParent is session.Handle for Part.FromParent, where only one peer can call.
func AnswerParent[R any](method string, answer func(ctx context.Context, args []byte) (R, error)) session.Route {
	return session.Handle(method, func(ctx context.Context, s *session.Session, args []byte) (R, error) {
		return answer(context.WithValue(ctx, parentKey{}, s), args)
	})
}

type parentKey struct{}

// ParentOf returns the session of the parent whose question ctx belongs to, or nil.
func ParentOf(ctx context.Context) *session.Session {
	s, _ := ctx.Value(parentKey{}).(*session.Session)
	return s
}
