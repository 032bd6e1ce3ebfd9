package service

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
)

// link is one change in the reply of EnableUnitFiles and DisableUnitFiles.
type link struct{ Type, File, Source string }

func (m machine) enabling(ctx context.Context, in DisableIn, on bool) (Enabled, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return Enabled{}, err
	}
	defer s.conn.Close()
	unlock, err := s.lockUnit(ctx, in.Name)
	if err != nil {
		return Enabled{}, err
	}
	defer unlock()

	act := start
	if !on {
		act = stop
	}
	u, err := s.loadFor(ctx, in.Name, act, in.DryRun)
	if err != nil {
		return Enabled{}, err
	}
	out := Enabled{Name: u.name, DaemonReload: u.reloaded}
	if out.Enabled, err = u.fileState(ctx); err != nil {
		return Enabled{}, err
	}
	applies, err := u.canSetEnabled(out.Enabled, on)
	if err != nil {
		return out, err
	}
	p := &plan{}
	if in.Now {
		p, err = u.plan(ctx, request{
			action: act, isDryRun: in.DryRun, settle: in.Settle, stopsTriggers: in.Triggers, line: disableLine,
		})
		if err != nil {
			return out, err
		}
	}

	if in.Triggers {
		if err := u.disableTriggers(ctx, in.DryRun, &out); err != nil {
			return out, err
		}
	}
	if applies && in.DryRun {
		out.Changed = out.Changed || u.predictLinks(ctx, out.Enabled, on)
	} else if applies {
		if err := u.setEnabled(ctx, on, &out); err != nil {
			return out, err
		}
	}

	acted, err := p.carryOut(ctx)
	out.Changed = out.Changed || acted
	out.Active = u.text("ActiveState")
	out.Effects = p.listEffects()
	var warnings []string
	if err == nil && !on {
		isArmed := func(trigger *unit) bool {
			startsAtBoot := trigger.text("UnitFileState") == "enabled" && !in.DryRun // Also= may disable it.
			return p.isArmed(trigger) || startsAtBoot
		}
		warnings, err = u.warnOfTriggers(ctx, isArmed, disableLine)
	}
	out.Warning = strings.Join(append(warnings, p.listWarnings()...), "; ")
	return out, err
}

// disableTriggers disables the unit's sockets and paths, and records the changes.
func (u *unit) disableTriggers(ctx context.Context, dry bool, out *Enabled) error {
	triggers, err := u.listTriggers(ctx)
	for _, trigger := range triggers {
		if !trigger.startsOnDemand() || !needsLinks(trigger.text("UnitFileState"), false) {
			continue
		}
		out.Changed = true
		if dry {
			continue
		}

		var own Enabled
		if err := trigger.setEnabled(ctx, false, &own); err != nil {
			return err
		}
		out.Links = append(out.Links, own.Links...)
	}
	return err
}

// fileState queries the state of the unit's file. The unit's own property is stale until a reload.
func (u *unit) fileState(ctx context.Context) (string, error) {
	if u.isInitScript() {
		state, err := u.runSystemctl(ctx, "is-enabled")
		if state != "" { // For "disabled", the exit status is 1.
			return state, nil
		}
		return "", err
	}

	var state string
	if err := u.ask(ctx, u.root, manager+"GetUnitFileState", []any{&state}, u.name); err != nil {
		return "", fmt.Errorf("file of %s: %w", u.name, err)
	}
	return state, nil
}

// isInitScript reports whether systemd has generated the unit from an init script. Only systemctl can enable those.
func (u *unit) isInitScript() bool { return strings.Contains(u.text("SourcePath"), "/init.d/") }

func (u *unit) runSystemctl(ctx context.Context, verb string) (string, error) {
	program, err := process.Find("systemctl")
	if err != nil {
		return "", err
	}
	out, err := process.Output(ctx, nil, program, verb, "--", u.name)
	return strings.TrimSpace(string(out)), err
}

// canSetEnabled reports whether systemd should be asked to enable or disable a unit file in this state
// (systemctl(1), is-enabled). It returns an error if the change is impossible.
func (u *unit) canSetEnabled(state string, on bool) (bool, error) {
	switch state {
	case "enabled", "enabled-runtime", "disabled", "indirect", "alias":
		return true, nil
	case "linked", "linked-runtime": // Disabling would remove the link to the unit's file.
		return on, nil
	case "static":
		return false, call.Errorf(call.Failed, "%s is static: its unit file has no [Install] section", u.name)
	case "masked", "masked-runtime":
		if !on {
			return false, nil
		}
		return false, call.Errorf(call.Failed, "%s is masked", u.name)
	case "generated":
		return false, call.Errorf(call.Failed,
			"%s is generated from another file, such as fstab; change it there", u.name)
	}
	return false, call.Errorf(call.Failed, "%s is %s, so it cannot be enabled or disabled", u.name, state)
}

// needsLinks reports whether the state of a unit file contradicts the request.
func needsLinks(state string, on bool) bool {
	if on {
		return slices.Contains([]string{"disabled", "enabled-runtime", "linked", "linked-runtime"}, state)
	}
	return strings.HasPrefix(state, "enabled")
}

// predictLinks reports whether setEnabled would change anything. systemd has no dry run for that.
func (u *unit) predictLinks(ctx context.Context, state string, on bool) bool {
	for _, name := range u.readSetting("Also") {
		other := unit{systemd: u.systemd, name: name}
		if state, err := other.fileState(ctx); err == nil && needsLinks(state, on) {
			return true
		}
	}
	for _, target := range u.readSetting("WantedBy") {
		if _, err := os.Lstat("/etc/systemd/system/" + target + ".wants/" + u.name); on && err != nil {
			return true
		}
	}
	return needsLinks(state, on)
}

// readSetting returns the words of a key in the unit's file. The bus does not show the section [Install].
func (u *unit) readSetting(key string) (words []string) {
	text, _ := os.ReadFile(u.text("FragmentPath")) // Without the file, the prediction rests on the state.
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == key {
			words = append(words, strings.Fields(value)...)
		}
	}
	return words
}

// setEnabled enables or disables the unit, and records the outcome. The state of its file does not tell whether
// that is needed: it says nothing of the units in Also=, and one link of several makes it "enabled".
func (u *unit) setEnabled(ctx context.Context, on bool, out *Enabled) error {
	verb := map[bool]string{true: "enable", false: "disable"}[on]
	var links, runtimeLinks []link
	var err error
	switch {
	case u.isInitScript():
		if needsLinks(out.Enabled, on) {
			out.Changed = true
			_, err = u.runSystemctl(ctx, verb)
		}
	case on:
		err = u.ask(ctx, u.root, manager+"EnableUnitFiles", []any{new(bool), &links}, []string{u.name}, false, false)
	default:
		err = u.ask(ctx, u.root, manager+"DisableUnitFiles", []any{&links}, []string{u.name}, false)
		if state, _ := u.fileState(ctx); err == nil && state == "enabled-runtime" {
			err = u.ask(ctx, u.root, manager+"DisableUnitFiles", []any{&runtimeLinks}, []string{u.name}, true)
		}
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", verb, u.name, err)
	}

	for _, l := range append(links, runtimeLinks...) {
		if l.Type == "symlink" || l.Type == "unlink" { // The other types are remarks.
			out.Changed, out.Links = true, append(out.Links, l.File)
		}
	}
	if out.Changed {
		if err := u.daemonReload(ctx); err != nil {
			return fmt.Errorf("%s %s: the change was made, but systemd did not reload its unit files: %w",
				verb, u.name, err)
		}
	}

	out.Enabled, err = u.fileState(ctx)
	if err != nil && !on && out.Changed { // A linked unit has lost its file.
		out.Enabled, err = "disabled", nil
	}
	if needsLinks(out.Enabled, on) {
		return call.Errorf(call.Failed, "%s %s: it is still %s", verb, u.name, out.Enabled)
	}
	return err
}
