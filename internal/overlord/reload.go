package overlord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/reload"
	"dominion/internal/text/config"
)

// reloads is the state of reloading. It outlives a takeover by another host.
type reloads struct {
	started settings.Config // The process began with this configuration.
	seen    bool            // A reload was asked for, so started is out of date.

	mu      sync.Mutex
	notices []*apipb.Notice // The last reload left these problems.
}

// Notices returns the problems that the last reload left.
func (r *reloads) Notices() []*apipb.Notice {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.notices
}

// reread returns the configuration in the file, and a warning if it has changes that a reload cannot make.
func (r *reloads) reread() (c settings.Config, restart []string, err error) {
	if r.started.Reread == nil {
		return r.started, nil, nil
	}
	if c, err = r.started.Reread(); err != nil {
		return c, nil, err
	}
	c.Level = r.started.Level
	if c, err = c.WithDefaults(); err != nil {
		return c, nil, err
	}
	c.Backup = r.started.Backup // Each backup reads the file itself.
	// Only the first start reads token_file.
	rest := c
	rest.SSO = r.started.SSO
	if keys := config.Changed(r.started, rest, "log_level", "autosign", "provision.approve", "token_file"); len(keys) > 0 {
		restart = []string{"changes to " + strings.Join(keys, ", ") + " are not in force; restart the overlord"}
	}
	return c, restart, nil
}

// checkUntilActive answers reloads while the overlord stands by or waits for its parent. It only checks the files,
// which the overlord reads when it becomes active. The caller ends it with stop.
func (r *reloads) checkUntilActive(ctx context.Context, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var checker sync.WaitGroup
	checker.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case s := <-r.started.Reload:
				r.seen = true
				out := r.checkFiles(s)
				logOutcome(log, out)
				reload.Answer(s, out)
			}
		}
	})
	return func() { cancel(); checker.Wait() }
}

func (r *reloads) checkFiles(s os.Signal) (out reload.Outcome) {
	if reload.ModeOf(s) != reload.Plain {
		return reload.Outcome{Refused: []string{"this host is not active; run this on the active one"}}
	}
	path := cmp.Or(r.started.Policy, filepath.Join(r.started.State, statedir.Policy))
	if p, err := minion.LoadPolicy(path); err != nil {
		out.Refused = append(out.Refused, "this host could not become active: "+err.Error())
	} else if p == nil && r.started.Policy != "" {
		out.Refused = append(out.Refused, "this host could not become active: cannot find the policy file "+path)
	} else if p.Misread() != nil {
		out.Refused = append(out.Refused, "a line of "+path+" would grant nothing: "+p.Misread().Error())
	}
	_, restart, err := r.reread()
	if err != nil {
		out.Refused = append(out.Refused, err.Error())
	}
	out.Warnings = append(restart, "this host is not active yet, and has only checked its files")
	return out
}

// serveReloads handles SIGHUP until ctx ends. It first catches up on a reload that came while this host stood by.
func (o *Overlord) serveReloads(ctx context.Context) {
	if o.reloads.seen {
		o.reload(ctx, nil)
	}
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-o.Config.Reload:
			o.reload(ctx, s)
			o.Tasks.NoteChange()
		}
	}
}

// reload rereads the policies, the autosign and node approval rules, and the log level. It answers the sender of s.
// Without s, it leaves the policies as the start has found them.
func (o *Overlord) reload(ctx context.Context, s os.Signal) {
	var out reload.Outcome
	var notices []*apipb.Notice
	warn := func(subject, text string) {
		notices = append(notices, &apipb.Notice{Subject: subject, Level: apipb.NoticeWarning, Text: text})
	}
	mode := reload.ModeOf(s)
	if s != nil {
		out = o.reloadPolicy(ctx, mode)
	}
	o.hooks.WarnOfStrays()
	if o.Parent != nil {
		agent := o.Parent.Agent.Reload(mode)
		for _, why := range agent.Refused {
			why = "the overlord's own agent: " + why
			out.Refused = append(out.Refused, why)
			warn(eventstore.SubjectAgent, why)
		}
		out.Warnings = append(out.Warnings, agent.Warnings...)
	}
	restart, err := o.reloadConfig()
	if err != nil {
		out.Refused = append(out.Refused, err.Error())
		warn(eventstore.SubjectConfig, err.Error()+"; after you fix the file, run: dominion reload")
	}
	if err := o.awaitStored(ctx, func() error { return o.hosts.SaveAdmission(ctx, mode == reload.ConfirmAdmission) }); err != nil {
		out.Refused = append(out.Refused, "the rules of admission are in force, but not stored yet: "+err.Error())
	}
	for _, text := range restart {
		warn(eventstore.SubjectConfig, text)
	}
	out.Warnings = slices.Concat(out.Warnings, restart, o.signOn.EmptyTeams(), o.signOn.FindMistakes())
	o.reloads.mu.Lock()
	o.reloads.seen, o.reloads.notices = true, notices
	o.reloads.mu.Unlock()
	logOutcome(o.Log, out)
	reload.Answer(s, out)
}

func (o *Overlord) reloadPolicy(ctx context.Context, mode reload.Mode) reload.Outcome {
	load := o.access.LoadPolicy
	isForAgent := o.Parent != nil && o.Parent.Agent.HasLostPolicyFile()
	switch {
	case mode == reload.WithoutPolicy && !isForAgent:
		load = o.access.DropPolicy
	case mode == reload.ReplacePolicy:
		load = o.access.ReplacePolicy
	}

	var refused, unstored error
	listStopped := o.AllParts.WatchSignedWork(ctx)
	o.recovery.RunWitnessed(ctx, func() { // The task that repeats the write may be the first to make it.
		refused = load()
		o.jobs.Review()
		unstored = o.awaitStored(ctx, func() error { return o.access.SavePolicy(ctx) })
	})
	switch {
	case refused != nil:
		return reload.Outcome{Refused: []string{refused.Error()}}
	case unstored != nil:
		why := "the policy is in force on this host, but not stored yet, so a failover would undo it; the overlord " +
			"keeps trying: " + unstored.Error()
		return reload.Outcome{Refused: []string{why}, Warnings: listStopped()}
	}
	o.hosts.WarnOfPolicy()
	return reload.Outcome{
		Warnings:    slices.Concat(o.access.ListWarnings(o.access.OwnPolicy()), listStopped()),
		Unconfirmed: o.targets.Records.AwaitConfirmation(ctx, o.Directory.Now().ListSites()),
	}
}

// awaitStored waits a little for a write, which goes on after that.
func (o *Overlord) awaitStored(ctx context.Context, write func() error) error {
	done := make(chan error, 1)
	o.Background.Go(func() { done <- write() })
	select {
	case err := <-done:
		return err
	case <-time.After(access.SaveTime):
		return errors.New("the store does not answer")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (o *Overlord) reloadConfig() (restart []string, err error) {
	c, restart, err := o.reloads.reread()
	if err == nil && o.Config.Reread != nil {
		err = errors.Join(o.Registrar.SetAutosign(settings.AutosignRules(c.Autosign)),
			o.nodes.SetApprovalRules(c.Provision), o.signOn.Configure(c.SSO))
	}
	if err != nil {
		return nil, fmt.Errorf("the configuration was refused, and the old one stays in use: %w", err)
	}
	o.hosts.NoteAdmission(c)
	return restart, nil
}

func logOutcome(log *slog.Logger, out reload.Outcome) {
	for _, w := range out.Warnings {
		log.Warn("warning while reloading the configuration", "warning", w)
	}
	for _, why := range out.Refused {
		log.Error("configuration not reloaded", "error", why)
	}
	if len(out.Refused) == 0 {
		log.Info("configuration reloaded", "keys", "policy, autosign, provision.approve, sso, log_level")
	}
}
