package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/godbus/dbus/v5"

	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/turn"
	"dominion/module"
)

func (m machine) act(ctx context.Context, env *module.Env, in StopIn, a action) (Acted, error) {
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
	if a == reload {
		// The unit reads its configuration when the first client starts it.
		if awaitsClient, err := u.awaitsClient(ctx); err != nil || awaitsClient {
			return Acted{Name: u.name, Active: "inactive", Sub: u.text("SubState"), DaemonReload: u.reloaded}, err
		}
	}
	p, err := u.plan(ctx, request{
		action: a, isDryRun: in.DryRun, settle: in.Settle, stopsTriggers: in.Triggers, line: stopLine,
	})
	if err != nil {
		return Acted{}, err
	}
	restartsAgent := a == restart && u.runsAgent(ctx)
	if restartsAgent {
		if err := nextstart.Refuse(ctx); err != nil {
			return Acted{}, err
		}
	}

	answersLater := restartsAgent && !in.DryRun && u.leaveNote(env)
	changed, err := p.carryOut(ctx)
	if err == nil && answersLater {
		return Acted{}, module.ErrLater
	}
	var warnings []string
	if err == nil && a == stop {
		warnings, err = u.warnOfTriggers(ctx, p.isArmed, stopLine)
	}
	return Acted{
		Name: u.name, Changed: changed, Active: u.text("ActiveState"), Sub: u.text("SubState"),
		Result: p.named().now.result, Effects: p.listEffects(), DaemonReload: u.reloaded,
		Warning: strings.Join(append(warnings, p.listWarnings()...), "; "),
	}, err
}

// lockUnit locks a unit by systemd's name for it, which all its aliases share. The caller reads its state afterwards.
func (s *systemd) lockUnit(ctx context.Context, name string) (unlock func(), _ error) {
	u, err := s.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	return turn.Lock(ctx, NameLock(u.name))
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
	if a == stop {
		return s.load(ctx, name)
	}
	return s.loadCurrent(ctx, name, dry)
}

// carryOut acts unless every goal holds already, and judges the outcome. It reports whether anything has changed, or
// in a dry run would change.
func (p *plan) carryOut(ctx context.Context) (changed bool, _ error) {
	if p.isDryRun || !p.needsAction() {
		return p.needsAction(), nil
	}

	if err := p.checkFiles(ctx); err != nil {
		return false, err
	}
	isFinished, err := p.runJobs(ctx)
	if ctx.Err() == nil {
		observeErr := p.observe(ctx)
		err = cmp.Or(err, observeErr)
	}
	if err == nil && isFinished && p.settle > 0 {
		err = p.confirm(ctx)
	}
	return err == nil || slices.ContainsFunc(p.members, (*member).hasChanged), err
}

// runJobs queues systemd's jobs one by one, and waits for each. It does not wait for a job that stops the agent.
func (p *plan) runJobs(ctx context.Context) (isFinished bool, _ error) {
	u := p.named()
	signals := make(chan *dbus.Signal, 16) // a unit may pull in others; the library queues any overflow
	u.conn.Signal(signals)
	defer u.conn.RemoveSignal(signals)
	if err := u.subscribe(ctx); err != nil {
		return false, fmt.Errorf("%s %s: %w", p.verb, u.name, err)
	}
	// Without a reference, systemd may forget why an inactive unit did not start. Only a bus can hold one.
	_ = u.ask(ctx, u.object, dest+".Unit.Ref", nil)

	for _, m := range p.listJobs() {
		if line := m.before.instance.reload; p.action == reload && line != "" {
			if err := p.runDaemonCommand(ctx, m, line, "its reload failed"); err != nil {
				return false, err
			}
			continue
		}

		endsAgent := (p.action == stop || p.action == restart) && m.runsAgent(ctx)
		var job dbus.ObjectPath
		// "replace" cancels a conflicting queued job, as systemctl does.
		if err := m.ask(ctx, m.root, manager+p.method, []any{&job}, m.name, "replace"); err != nil {
			return false, fmt.Errorf("%s %s: %w", p.verb, m.name, err)
		}
		if endsAgent {
			return false, nil // the job waits for the agent to exit, and the agent waits for this call
		}

		result, err := awaitJob(ctx, signals, job)
		if err != nil {
			return false, fmt.Errorf("%s %s: stopped waiting, but systemd continues the operation: %w",
				p.verb, m.name, err)
		}
		if result != "done" && result != "skipped" { // skipped: the job does not apply to the unit's state
			return false, p.errorf(m, "%s%s", m.explainJob(ctx, result), p.quoteJournal(ctx, m))
		}
	}
	return true, nil
}

// listJobs returns the members that need a job. Triggers come first, so that they start nothing in between.
func (s *scope) listJobs() []*member {
	var triggers, others []*member
	for _, m := range s.members {
		switch {
		case !m.needsJob:
		case m.startsOnDemand():
			triggers = append(triggers, m)
		default:
			others = append(others, m)
		}
	}
	return append(triggers, others...)
}

// subscribe asks systemd for a signal at the end of each job.
func (s *systemd) subscribe(ctx context.Context) error {
	err := s.conn.AddMatchSignalContext(ctx,
		dbus.WithMatchInterface(dest+".Manager"), dbus.WithMatchMember("JobRemoved"))
	if err == nil || isPeerToPeerError(err) {
		err = s.ask(ctx, s.root, manager+"Subscribe", nil)
	}
	if isPeerToPeerError(err) {
		return nil
	}
	return err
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

// explainJob says why a job had a result other than success.
func (m *member) explainJob(ctx context.Context, result string) string {
	why := map[string]string{
		"canceled": "another systemd job replaced this one", "timeout": "it exceeded systemd's timeout",
		"dependency": "a dependency failed", "collected": "systemd discarded the job as no longer needed",
		"once": "it may be started only once",
	}[result]
	if now, err := m.observe(ctx); err == nil && result == "failed" {
		why = now.describeFailure()
		if m.goal == reloaded && now.reloadResult != "" {
			why = "its reload failed with " + now.reloadResult
		}
	}
	return cmp.Or(why, "systemd reports the result "+result)
}
