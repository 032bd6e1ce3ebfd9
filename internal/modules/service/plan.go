package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/call"
)

// action is an operation on a unit.
type action struct {
	verb, method string
	goal         goal
}

var (
	start   = action{verb: "start", method: "StartUnit", goal: up}
	stop    = action{verb: "stop", method: "StopUnit", goal: down}
	restart = action{verb: "restart", method: "RestartUnit", goal: restarted}
	reload  = action{verb: "reload", method: "ReloadUnit", goal: reloaded}
)

// A request is what a call asks of a unit.
type request struct {
	action
	isDryRun bool
	// settle is how long the units must keep their new state. Zero means that systemd's verdict is enough.
	settle time.Duration
	// stopsTriggers allows a stop to include the sockets and paths that would undo it.
	stopsTriggers bool
	// line is the call for a refusal's advice, with %s for the unit.
	line string
	// isGuarded marks the action of a guarded change, which has no argument settle, and reads the journal itself.
	isGuarded bool
	// isUndo marks an action that brings back old files. What a daemon has against those is no news.
	isUndo bool
}

// A plan is a request with its scope. Every action is planned, carried out, and judged in the same way.
type plan struct {
	request
	scope
	began time.Time
	// isCutShort reports whether the call's timeout has shortened a pause.
	isCutShort bool
	// quote is what a daemon has said against its files.
	quote string
}

// plan collects the scope of a request, or refuses the request. It changes nothing.
func (u *unit) plan(ctx context.Context, r request) (*plan, error) {
	r.action = u.chooseMeans(ctx, r.action)
	if err := u.allows(r.action, r.isDryRun); err != nil {
		return nil, err
	}
	p := &plan{request: r, began: time.Now()}
	if err := p.addJob(ctx, u, r.goal); err != nil {
		return nil, err
	}

	switch r.goal {
	case down:
		return p, p.checkStop(ctx)
	case reloaded:
		return p, p.checkReload(ctx)
	}
	return p, p.checkStart(ctx)
}

// allows returns an error if systemd would refuse the action, so that a dry run does not promise it.
func (u *unit) allows(a action, dry bool) error {
	load := u.text("LoadState")
	switch {
	case a == stop:
	case a == reload && load == "loaded" && !u.runs():
		return call.Errorf(call.Failed, "reload %s: it is not running", u.name)
	case dry && u.reloaded: // the other cases depend on files that systemd has not read yet
	case load == "masked":
		return call.Errorf(call.Failed, "%s %s: it is masked", a.verb, u.name)
	case load != "loaded":
		return call.Errorf(call.Failed, "%s %s: its unit file could not be loaded (%s)", a.verb, u.name, load)
	case a == reload && !get[bool](u.props, "CanReload"):
		return call.Errorf(call.Failed, "reload %s: it cannot be reloaded; restart it instead", u.name)
	}
	return nil
}

// checkStart refuses a start that would run a daemon twice, or that systemd would take for done.
func (p *plan) checkStart(ctx context.Context) error {
	for _, m := range p.members {
		if m.before.isStopped() && m.before.mainPID != 0 {
			return p.errorf(m, "its former main process %d is still running; kill it first", m.before.mainPID)
		}
	}

	if p.goal != up || p.settle == 0 {
		return nil
	}
	if script := p.named().findDeadScript(ctx); script != "" {
		return p.errorf(p.named(), "it is active, but '%s status' reports that its daemon is not running; "+
			"find the cause, and call service.restart; %s", script, settleHint)
	}
	return nil
}

// checkReload refuses to reload a unit that is active only in name: it wants a part to do its work, but none runs.
func (p *plan) checkReload(ctx context.Context) error {
	whole := p.named()
	if p.settle == 0 || whole.before.hasProcess {
		return nil
	}
	parts, err := whole.listRelated(ctx, "ConsistsOf")
	if err != nil || slices.ContainsFunc(parts, (*unit).runs) {
		return err
	}

	for _, part := range parts {
		s, err := part.observe(ctx)
		if err != nil {
			return err
		}
		isWanted := whole.hasRelation("Wants", part.name) || whole.hasRelation("Requires", part.name)
		if isWanted && (course{goal: tried, before: s}).needsAction() {
			return p.errorf(whole, "it is active, but its sub-unit %s is %s; call service.start %s; %s",
				part.name, s.active, whole.name, settleHint)
		}
	}
	return nil
}

func (p *plan) named() *member { return p.members[0] }

func (p *plan) needsAction() bool { return slices.ContainsFunc(p.members, (*member).needsAction) }

// errorf returns an error about a member.
func (p *plan) errorf(m *member, format string, args ...any) error {
	subject := m.name
	if !m.isNamed {
		subject = p.named().name + ", which includes " + m.name
	}
	return call.Errorf(call.Failed, "%s %s: %s", p.verb, subject, fmt.Sprintf(format, args...))
}

// listEffects returns what the action does, or has done, beyond the state of the named unit.
func (p *plan) listEffects() (e Effects) {
	for _, m := range p.members {
		if !m.isNamed && m.needsAction() {
			e.Also = append(e.Also, m.name)
		}
		if m.goal == down && m.now.isStopped() {
			e.LeftRunning = append(e.LeftRunning, m.now.processes...)
		}
	}
	slices.Sort(e.Also)
	return e
}
