package service

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/work/callargs"
)

// A State is what a guarded change records of a unit.
type State string

// The states.
const (
	Running      State = "running"
	Stopped      State = "stopped"
	Failed       State = "failed" // Failed includes a unit that waits for its automatic restart.
	AwaitsClient State = "awaits-client"
)

// guardedSettle is the default of Settling.Settle.
const guardedSettle = 2 * time.Second

// NameLock returns the thing for turn.Lock, from a name of ResolveUnit.
func NameLock(unit string) string { return "unit/" + unit }

// Inspect returns the state of a unit, or the reason why a guarded change must not reload or restart it. With
// changesUnits the unit's file may still change, so it may be missing or unfit now.
func Inspect(ctx context.Context, name string, isRestart, changesUnits bool) (State, error) {
	ctx, stop := context.WithTimeout(ctx, callargs.GuardUnitTime)
	defer stop()
	s, err := here.dial(ctx)
	if err != nil {
		return "", err
	}
	defer s.conn.Close()
	u, err := s.lookUp(ctx, name)
	if err != nil {
		return "", err
	}
	if u.missing() && !changesUnits {
		return "", u.notFound()
	}

	a := u.chooseMeans(ctx, chooseAction(isRestart))
	var reached scope
	if err := reached.addJob(ctx, u, a.goal); err != nil {
		return "", err
	}
	endsAgent := func(m *member) bool { return m.goal >= reloaded && m.runsAgent(ctx) }
	if slices.ContainsFunc(reached.members, endsAgent) {
		return "", call.Errorf(call.Failed, "%s %s: that includes the agent, which has to watch the change; call "+
			"service.%[1]s afterwards", a.verb, u.name)
	}

	state, err := u.readState(ctx)
	if err == nil && u.runs() && !changesUnits {
		err = u.allows(a, false)
	}
	return state, err
}

func chooseAction(isRestart bool) action {
	if isRestart {
		return restart
	}
	return reload
}

func (u *unit) readState(ctx context.Context) (State, error) {
	switch active := u.text("ActiveState"); {
	case active == "failed", u.text("SubState") == "auto-restart":
		return Failed, nil
	case u.runs(), active == "activating":
		return Running, nil
	}
	if awaitsClient, err := u.awaitsClient(ctx); err != nil || awaitsClient {
		return AwaitsClient, err
	}
	return Stopped, nil
}

// A Refresh makes a unit read its files again, for a guarded change or its undo. By default it leaves a unit alone that
// is not running. The caller holds the unit's lock.
type Refresh struct {
	Unit      string
	IsRestart bool
	// MustRun makes the action apply in any state, so a reload of a dead unit fails.
	MustRun bool
	// Revives resets and starts a unit that is not running.
	Revives bool
	// SparesRunning leaves a running unit alone.
	SparesRunning bool
	// IsUndo means that the files are those that the unit had before.
	IsUndo bool
}

// Run acts and judges the outcome as the module's methods do. After a failure it also returns the unit's latest log.
func (r Refresh) Run(ctx context.Context) (log string, _ error) {
	began := time.Now()
	limited, stop := context.WithTimeout(ctx, callargs.GuardUnitTime)
	defer stop()
	p, err := r.act(limited)
	switch {
	case err == nil:
		return "", nil
	case p != nil && p.quote != "":
		return p.quote, err
	}
	return quoteEnd(readJournal(ctx, r.Unit, began), 20), err
}

// act returns a nil plan if it has not come so far.
func (r Refresh) act(ctx context.Context) (*plan, error) {
	s, err := here.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer s.conn.Close()
	u, err := s.loadCurrent(ctx, r.Unit, false)
	if err != nil && !r.MustRun && !r.Revives { // The undo may have removed the file of a new unit.
		if now, lookErr := s.lookUp(ctx, r.Unit); lookErr == nil && !now.runs() {
			return nil, nil
		}
	}
	if err != nil {
		return nil, err
	}

	a := u.chooseMeans(ctx, chooseAction(r.IsRestart))
	isStarting := u.text("ActiveState") == "activating"
	switch {
	case u.runs() && r.SparesRunning:
		return nil, nil
	case u.runs(), r.MustRun:
	case !r.Revives:
		return nil, nil
	case isStarting, u.text("ActiveState") == "deactivating": // It may have read the new files.
		a = restart
	default:
		a = start
	}
	if r.Revives && !u.runs() {
		u.reviveSockets(ctx)
	}
	if a != reload { // Otherwise systemd's limit on starts may refuse it.
		_ = u.ask(ctx, u.root, manager+"ResetFailedUnit", nil, u.name) // The start reports what matters.
	}

	ask := request{action: a, settle: guardedSettle, isGuarded: true, isUndo: r.IsUndo}
	p, err := u.plan(ctx, ask)
	if err != nil && a == reload && r.Revives { // The unit is active only in name, and the part that works has died.
		ask.action = start
		p, err = u.plan(ctx, ask)
	}
	if err != nil {
		return nil, err
	}
	if _, err = p.carryOut(ctx); err == nil && p.isCutShort {
		return p, errors.New(a.verb + " " + u.name + ": the timeout cut the check short")
	}
	return p, err
}

// reviveSockets opens the sockets that have failed together with the unit. The unit's own start reports what matters.
func (u *unit) reviveSockets(ctx context.Context) {
	triggers, _ := u.listTriggers(ctx)
	for _, socket := range triggers {
		if !socket.isA("socket") || socket.text("ActiveState") != "failed" {
			continue
		}
		_ = u.ask(ctx, u.root, manager+"ResetFailedUnit", nil, socket.name)
		if p, err := socket.plan(ctx, request{action: start}); err == nil {
			_, _ = p.carryOut(ctx)
		}
	}
}
