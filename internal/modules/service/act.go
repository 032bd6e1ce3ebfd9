package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/godbus/dbus/v5"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/turn"
	"dominion/module"
)

// action is an operation on a unit.
type action struct {
	verb, method string
	// idle reports whether the unit is already in the wanted state.
	idle func(u *unit) bool
}

var (
	start = action{"start", "StartUnit", func(u *unit) bool { return u.text("ActiveState") == "active" }}
	stop  = action{"stop", "StopUnit", func(u *unit) bool {
		a := u.text("ActiveState")
		return a == "inactive" || a == "failed"
	}}
	restart = action{"restart", "RestartUnit", func(*unit) bool { return false }}
	reload  = action{"reload", "ReloadUnit", func(*unit) bool { return false }}
)

func (m machine) act(ctx context.Context, env *module.Env, in ActIn, a action) (Acted, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return Acted{}, err
	}
	defer s.conn.Close()
	unlock, err := s.lockUnit(ctx, in.Name)
	if err != nil {
		return Acted{}, err
	}
	defer unlock()

	u, err := s.loadFor(ctx, in.Name, a, in.DryRun)
	if err != nil {
		return Acted{}, err
	}
	if a.method == reload.method {
		// The unit reads its configuration when the first client starts it.
		if awaitsClient, err := u.awaitsClient(ctx); err != nil || awaitsClient {
			return Acted{Name: u.name, Active: "inactive", Sub: u.text("SubState"), DaemonReload: u.reloaded}, err
		}
	}
	if err := u.allows(a, in.DryRun); err != nil {
		return Acted{}, err
	}
	restartsAgent := a.method == restart.method && u.runsAgent(ctx)
	if restartsAgent {
		if err := nextstart.Refuse(ctx); err != nil {
			return Acted{}, err
		}
	}

	before := u.text("ActiveState") + u.invocation()
	out := Acted{Name: u.name, Changed: !u.idle(a), DaemonReload: u.reloaded}
	w := &watch{action: a, settle: in.Settle}
	if !out.Changed || a.method == reload.method {
		err = u.confirmActive(ctx, w)
	}
	if err == nil && out.Changed && !in.DryRun {
		later := restartsAgent && u.leaveNote(env)
		if err = u.act(ctx, w); err != nil {
			out.Changed = false // unless the state has changed; see below
		} else if later {
			return Acted{}, module.ErrLater
		}
	}
	if ctx.Err() == nil {
		if again := u.refresh(ctx); again != nil && err == nil {
			err = again
		}
	}
	out.Active, out.Sub = u.text("ActiveState"), u.text("SubState")
	if err != nil {
		out.Changed = before != out.Active+u.invocation()
	}
	if p, e := u.service(ctx); e == nil {
		if r := get[string](p, "Result"); r != "success" {
			out.Result = r
		}
	}
	if err == nil && a.method == stop.method {
		err = u.warnOfTriggers(ctx, w, (*unit).staysActive, "service.stop %s")
	}
	out.Warning = strings.Join(w.warnings, "; ")
	return out, err
}

// lockUnit locks a unit by systemd's name for it, which all its aliases share. The caller reads its state afterwards.
func (s *systemd) lockUnit(ctx context.Context, name string) (unlock func(), _ error) {
	u, err := s.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	return turn.Lock(ctx, "unit/"+u.name)
}

// ResolveUnit returns the name by which a unit is locked. If systemd cannot tell, it only completes the suffix.
func ResolveUnit(ctx context.Context, name string) string {
	s, err := here.dial(ctx)
	if err != nil {
		return fullName(name)
	}
	defer s.conn.Close()

	u, err := s.lookUp(ctx, name)
	if err != nil {
		return fullName(name)
	}
	return u.name
}

// loadFor loads a unit for an action. A stop uses the settings that systemd has, because a daemon-reload
// would drop the ExecStop of a removed file.
func (s *systemd) loadFor(ctx context.Context, name string, a action, dry bool) (*unit, error) {
	if a.method == stop.method {
		return s.load(ctx, name)
	}
	return s.loadCurrent(ctx, name, dry)
}

// idle reports whether the unit is in the wanted state, with no systemd job about to change that.
func (u *unit) idle(a action) bool { return !u.hasJob() && a.idle(u) }

func (u *unit) hasJob() bool {
	job := get[[]any](u.props, "Job") // id and path; the id is 0 if there is no job
	return len(job) == 2 && job[0] != uint32(0)
}

// allows returns an error if systemd would refuse the action, so that a dry run does not promise it.
func (u *unit) allows(a action, dry bool) error {
	load := u.text("LoadState")
	switch {
	case a.method == stop.method:
	case a.method == reload.method && load == "loaded" && !u.runs():
		return call.Errorf(call.Failed, "reload %s: it is not running", u.name)
	case dry && u.reloaded: // the other cases depend on files that systemd has not read yet
	case load == "masked":
		return call.Errorf(call.Failed, "%s %s: it is masked", a.verb, u.name)
	case load != "loaded":
		return call.Errorf(call.Failed, "%s %s: its unit file could not be loaded (%s)", a.verb, u.name, load)
	case a.method == reload.method && !get[bool](u.props, "CanReload"):
		return call.Errorf(call.Failed, "reload %s: it cannot be reloaded; restart it instead", u.name)
	}
	return nil
}

// act queues a systemd job, waits for it to finish, and checks the outcome.
func (u *unit) act(ctx context.Context, w *watch) error {
	a := w.action
	parts, err := u.listRelated(ctx, "ConsistsOf")
	if err != nil {
		return err
	}
	running := listRunningParts(ctx, parts, a)
	workers := u.listWorkers(ctx)

	if err := u.conn.AddMatchSignalContext(ctx, dbus.WithMatchInterface(dest+".Manager"), dbus.WithMatchMember("JobRemoved")); err != nil && !isPeerToPeerError(err) {
		return fmt.Errorf("%s %s: %w", a.verb, u.name, err)
	}
	signals := make(chan *dbus.Signal, 16) // a unit may pull in others; the library queues any overflow
	u.conn.Signal(signals)
	defer u.conn.RemoveSignal(signals)
	if err := u.ask(ctx, u.root, manager+"Subscribe", nil); err != nil && !isPeerToPeerError(err) {
		return fmt.Errorf("%s %s: %w", a.verb, u.name, err)
	}
	// Without a reference, systemd may forget why an inactive unit did not start. Only a bus can hold one.
	_ = u.ask(ctx, u.object, dest+".Unit.Ref", nil)

	endsAgent := (a.method == stop.method || a.method == restart.method) && u.runsAgent(ctx)
	var job dbus.ObjectPath
	// "replace" cancels a conflicting queued job, as systemctl does.
	if err := u.ask(ctx, u.root, manager+a.method, []any{&job}, u.name, "replace"); err != nil {
		return fmt.Errorf("%s %s: %w", a.verb, u.name, err)
	}
	if endsAgent {
		return nil // the job waits for the agent to exit, and the agent waits for this call
	}
	result, err := awaitJob(ctx, signals, job)
	if err != nil {
		return fmt.Errorf("%s %s: stopped waiting, but systemd continues the operation: %w", a.verb, u.name, err)
	}
	if result != "done" && result != "skipped" { // skipped: the job does not apply to the unit's state
		return u.failed(ctx, a, result)
	}

	if w.settle == 0 {
		return nil
	}
	if err := u.refresh(ctx); err != nil {
		return err
	}
	if a.method == stop.method {
		return u.confirmStopped(ctx, w)
	}
	if err := u.confirmRunning(ctx, w, running); err != nil {
		return err
	}
	if err := u.confirmInitScript(ctx, w); err != nil {
		return err
	}
	u.warnOfOldWorkers(ctx, w, workers)
	return u.checkOtherParts(ctx, w, parts)
}

// isPeerToPeerError reports whether an error only means that the peer is systemd itself. Without a bus there are no
// match rules, and systemd sends all signals.
func isPeerToPeerError(err error) bool {
	e, ok := errors.AsType[dbus.Error](err)
	return ok && (e.Name == "org.freedesktop.DBus.Error.UnknownMethod" || e.Name == "org.freedesktop.DBus.Error.UnknownObject" ||
		e.Name == "org.freedesktop.systemd1.AlreadySubscribed" || e.Name == "org.freedesktop.DBus.Error.UnknownInterface")
}

// awaitJob returns the result of a job.
func awaitJob(ctx context.Context, signals <-chan *dbus.Signal, job dbus.ObjectPath) (string, error) {
	for {
		select {
		case sig, ok := <-signals:
			if !ok {
				if cause := context.Cause(ctx); cause != nil {
					return "", cause
				}
				return "", errors.New("the connection to systemd was closed")
			}
			var id uint32
			var path dbus.ObjectPath
			var name, result string
			if sig.Name == manager+"JobRemoved" && dbus.Store(sig.Body, &id, &path, &name, &result) == nil && path == job {
				return result, nil
			}
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}

// failed returns an error that explains a job's result.
func (u *unit) failed(ctx context.Context, a action, result string) error {
	why := map[string]string{
		"canceled": "another systemd job replaced this one", "timeout": "it exceeded systemd's timeout",
		"dependency": "a dependency failed", "collected": "systemd discarded the job as no longer needed",
		"once": "it may be started only once",
	}[result]
	why = cmp.Or(why, "systemd reports the result "+result)
	if p, err := u.service(ctx); err == nil && result == "failed" {
		why = cmp.Or(describeFailure(p), why)
	}
	return call.Errorf(call.Failed, "%s %s: %s", a.verb, u.name, why)
}

// describeFailure says how the service with these properties has failed, or returns "".
func describeFailure(p map[string]dbus.Variant) string {
	result := get[string](p, "Result")
	if result == "" || result == "success" {
		return ""
	}
	if status := get[int32](p, "ExecMainStatus"); status != 0 {
		return fmt.Sprintf("it failed with %s %d", result, status)
	}
	return "it failed with " + result
}
