package minion

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"dominion/internal/machine/event"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/site"
	"dominion/internal/sys/await"
	"dominion/internal/sys/reload"
	"dominion/internal/text/config"
	"dominion/internal/trust/policy"
	"dominion/module"
)

// These events are open while a machine's own files are not in force after a reload.
const (
	EventPolicy = rules.OwnPrefix + "policy"
	EventConfig = rules.OwnPrefix + "config"
)

// reloads reads the policy, the configuration, the access lists and the site's modules again on each signal.
func (d *daemon) reloads(ctx context.Context, signals <-chan os.Signal) {
	d.reportFilesAtStart()
	for {
		select {
		case <-ctx.Done():
			return
		case s, ok := <-signals:
			if !ok {
				return
			}
			reload.Answer(s, d.reload(s))
		}
	}
}

func (d *daemon) reportFilesAtStart() {
	var ofPolicy, ofConfig []string
	if d.hasLostPolicyFile() {
		ofPolicy = append(ofPolicy, d.describeLostPolicyFile())
	}
	if err := d.agent.Policy().Misread(); err != nil {
		ofPolicy = append(ofPolicy, fmt.Sprintf("a line of %s grants nothing: %v", d.cfg.policy, err))
	}
	if err := d.started.Misread; err != nil {
		ofConfig = append(ofConfig, "a part of the configuration is not in force: "+err.Error())
	}

	for _, problem := range slices.Concat(ofPolicy, ofConfig) {
		d.log.Warn("started with a warning", "warning", problem)
	}
	d.reportFile(EventPolicy, event.Critical, ofPolicy)
	d.reportFile(EventConfig, event.Warning, ofConfig)
}

func (d *daemon) reload(s os.Signal) reload.Outcome {
	switch mode := reload.ModeOf(s); {
	case mode == reload.WithoutPolicy && !d.lacksPolicyFile():
		return reload.Outcome{Refused: []string{"to run without a policy, remove " + d.cfg.policy + " first"}}
	case mode != reload.Plain && mode != reload.WithoutPolicy:
		return reload.Outcome{Refused: []string{"this option is for an overlord"}}
	}
	if events.FindSpool(d.agent).IsOpen(EventStart) {
		await.Notify(d.changed)
	}
	out := d.reloadPolicy(reload.ModeOf(s))
	d.reportFile(EventPolicy, event.Critical, out.Refused)
	conf := d.reloadConfig()
	d.reportFile(EventConfig, event.Warning, append(conf.Refused, conf.Warnings...))
	out.Refused, out.Warnings = append(out.Refused, conf.Refused...), append(out.Warnings, conf.Warnings...)
	for _, w := range out.Warnings {
		d.log.Warn("reloaded with a warning", "warning", w)
	}
	return out
}

// reportFile opens an event for the first problem, or closes it if there is none.
func (d *daemon) reportFile(name string, level event.Level, problems []string) {
	if len(problems) == 0 {
		events.Report(d.agent, name, event.OK, "the file was loaded and is in effect")
	} else {
		events.Report(d.agent, name, level, problems[0])
	}
}

// reloadPolicy keeps the old policy if the file is invalid, even if there was none. To deny everything instead would
// also deny the order that mends the file.
func (d *daemon) reloadPolicy(mode reload.Mode) reload.Outcome {
	d.agent.Reload()
	await.Notify(d.again)
	p, err := d.cfg.readPolicy()
	err = cmp.Or(err, p.Misread())
	old := d.agent.Policy()
	isFileLost := err == nil && p == nil && old != nil
	if isFileLost && mode != reload.WithoutPolicy {
		return reload.Outcome{Refused: []string{d.describeLostPolicyFile()}}
	}
	if err != nil {
		then := "the policy was refused, and the old one stays in use"
		if old == nil {
			then = "the policy was refused, so this machine has none and allows everything"
		}
		why := fmt.Sprintf("%s: %v", then, err)
		d.log.Error("policy not reloaded", "error", why)
		return reload.Outcome{Refused: []string{why}}
	}
	d.agent.SetPolicy(p)
	if err := d.keepPolicy(p); err != nil {
		return reload.Outcome{Refused: []string{"the policy is in force, but its copy is not stored yet: " + err.Error()}}
	}
	d.log.Info("policy reloaded", "path", d.cfg.policy, "present", p != nil)
	unknown := p.Unknown(d.agent.Table().Schemas(), site.Names(d.cfg.modulesDir))
	return reload.Outcome{Warnings: append(unknown, p.LinesWithLabels()...)}
}

func (d *daemon) reloadConfig() reload.Outcome {
	if d.started.Reread == nil {
		return reload.Outcome{}
	}
	c, err := d.started.Reread()
	if err = cmp.Or(err, c.Misread); err != nil {
		d.log.Error("configuration not reloaded", "error", err)
		return reload.Outcome{Refused: []string{"the configuration was refused, and the old one stays in use: " + err.Error()}}
	}
	if d.agent.Roster() != nil { // The key counts only before the first version.
		c.Roster = d.started.Roster
	}
	// Only an enrolment reads token_file.
	if keys := config.Changed(d.started, c, "log_level", "token_file"); len(keys) > 0 {
		return reload.Outcome{Warnings: []string{"changes to " + strings.Join(keys,
			", ") + " are not in force until you restart the agent"}}
	}
	return reload.Outcome{}
}

// Reload reads the agent's policy and the site's modules again.
func (m *Embedded) Reload(mode reload.Mode) reload.Outcome { return m.d.reloadPolicy(mode) }

// HasLostPolicyFile reports whether the agent has a policy whose file is gone.
func (m *Embedded) HasLostPolicyFile() bool { return m.d.hasLostPolicyFile() }

// PolicyWarningsOf reads a configuration's policy, and describes the methods in it that this machine lacks.
func PolicyWarningsOf(c Config) ([]string, error) {
	s, err := c.check()
	if err != nil {
		return nil, err
	}
	p, err := s.readPolicy()
	if err = cmp.Or(err, p.Misread()); err != nil {
		return nil, err
	}
	unknown, err := UnknownMethods(p, s.modulesDir, nil)
	return append(unknown, p.LinesWithLabels()...), err
}

// UnknownMethods describes the methods of a policy that are neither built in, nor of a module in modulesDir, nor
// among more.
func UnknownMethods(p *policy.Policy, modulesDir string, more []module.Schema) ([]string, error) {
	table, err := module.NewTable(Modules(nil, nil))
	if err != nil {
		return nil, err
	}
	return p.Unknown(append(table.Schemas(), more...), site.Names(modulesDir)), nil
}

// LoadPolicy is policy.Load, and also refuses a condition that does not fit the built-in methods.
func LoadPolicy(path string) (*policy.Policy, error) {
	p, err := policy.Load(path)
	if err != nil {
		return p, err
	}
	if err := CheckPolicyArguments(p); err != nil {
		return nil, fmt.Errorf("read policy %s: %w", path, err)
	}
	return p, nil
}

// CheckPolicyArguments refuses a condition on arguments that its built-in methods do not have. p may be nil.
func CheckPolicyArguments(p *policy.Policy) error {
	if !p.HasConditions() {
		return nil
	}
	table, err := module.NewTable(Modules(nil, nil))
	if err != nil {
		return err
	}
	return p.CheckArguments(table.Schemas())
}
