package packages

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/sys/process"
	"dominion/internal/text/truncate"
)

type zypperManager struct {
	rpmDatabase
	zypper string // zypper is the path of the program.
	// onlyReachable has the options that limit a transaction to the repositories whose lists could be fetched.
	onlyReachable []string
}

func (z *zypperManager) name() string { return "zypper" }

// Exit statuses of zypper (zypper(8)).
const (
	zypperLocked   = 7
	zypperReboot   = 102 // It has succeeded, and advises a reboot.
	zypperRestart  = 103 // It has succeeded, and has updated itself.
	zypperNotFound = 104
	zypperSkipped  = 106 // It has gone on without a repository.
)

const maxZypperError = 3 << 10

// ignoreStatus returns nil for some exit statuses.
func ignoreStatus(err error, statuses ...int) error {
	if status, ok := process.Status(err); ok && slices.Contains(statuses, status) {
		return nil
	}
	return err
}

// args returns the whole arguments of zypper.
func (z *zypperManager) args(words ...string) []string {
	args := append([]string{"--non-interactive", "--no-color"}, z.m.zypper...)
	if z.m.cacheOnly || z.m.keepsLists {
		args = append(args, "--no-refresh")
	}
	return append(args, words...)
}

// run runs a command that changes no package.
func (z *zypperManager) run(ctx context.Context, words ...string) (string, error) {
	c := z.command(z.zypper, z.args(words...)...)
	if z.m.cacheOnly { // A scan must not hold the lock, or an administrator's zypper would fail meanwhile.
		c.Env = append(c.Env, "ZYPP_READONLY_HACK=1")
	}
	out, err := process.System.Output(ctx, c)
	return string(out), err
}

// ask is run for output in XML, which also has zypper's errors.
func (z *zypperManager) ask(ctx context.Context, words ...string) (zypperStream, error) {
	out, err := z.run(ctx, append([]string{"--xmlout"}, words...)...)
	stream, parseErr := parseZypper(out)
	if err = ignoreStatus(err, zypperReboot, zypperRestart); err == nil {
		return stream, parseErr
	}
	if ignoreStatus(err, zypperSkipped) == nil && parseErr != nil { // Callers may accept this status.
		return stream, parseErr
	}
	if reasons := stream.describeErrors(); reasons != "" {
		err = fmt.Errorf("%w: %s", err, truncate.Line(reasons, maxZypperError))
	}
	return stream, err
}

func (z *zypperManager) refresh(ctx context.Context) error {
	_, err := z.run(ctx, "refresh")
	if err == nil || !z.m.skipUnavailable || z.locked(err) {
		return err
	}

	// zypper may use the old list of an unreachable repository, and would then fail to download its packages.
	for _, alias := range z.listRepos() {
		if _, err := z.run(ctx, "refresh", "--", alias); err == nil {
			z.onlyReachable = append(z.onlyReachable, "--repo="+alias)
		}
	}
	return err
}

// holder reads zypper's file of a process id. rpm's lock is free between two packages of one transaction.
func (z *zypperManager) holder(ctx context.Context) holder {
	text, _ := os.ReadFile(z.m.root + "/run/zypp.pid") // It is missing or empty unless zypper runs.
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return cmp.Or(describeHolder(pid), z.rpmDatabase.holder(ctx))
}

func (z *zypperManager) locked(err error) bool { return ignoreStatus(err, zypperLocked) == nil }

func (z *zypperManager) findReal(ctx context.Context, names []string) (offered []string, _ error) {
	stream, err := z.ask(ctx, append([]string{"search", "--type", "package", "--match-exact", "--"}, names...)...)
	for _, p := range stream.Found {
		offered = append(offered, p.Name)
	}
	return offered, ignoreStatus(err, zypperNotFound, zypperSkipped)
}

// verb returns the arguments of zypper for a task.
func (z *zypperManager) verb(t task, options ...string) []string {
	words := []string{"remove"}
	switch t.verb {
	case "install": // Without --oldpackage, zypper would skip an older version and succeed. plan guards against it.
		words = []string{"install", "--auto-agree-with-licenses", "--oldpackage"}
	case "upgrade":
		words = []string{"update", "--auto-agree-with-licenses"}
	}

	if len(t.files) > 0 { // apt and dnf ask for no signature of a file either.
		words = append(words, "--allow-unsigned-rpm")
	}

	words = slices.Concat(words, z.onlyReachable, options, []string{"--"})
	for _, name := range t.names {
		if file := t.files[name]; file != "" {
			words = append(words, file)
			continue
		}
		// zypper update NAME takes no replacement, and zypper install also upgrades.
		if i := slices.IndexFunc(t.replaced, func(u Update) bool { return means(name, u.Name, u.Arch) }); i >= 0 {
			words[0], name = "install", t.replaced[i].ReplacedBy
		}
		name, version, hasVersion := strings.Cut(name, "=")
		name = strings.Replace(name, ":", ".", 1)
		if hasVersion {
			name += "=" + version
		}
		words = append(words, name)
	}
	return words
}

func (z *zypperManager) plan(ctx context.Context, t task) ([]Change, error) {
	stream, err := z.ask(ctx, z.verb(t, "--dry-run")...)
	if err = ignoreStatus(err, zypperSkipped); err != nil {
		return nil, err
	}

	var changes []Change
	for _, r := range stream.listRows() {
		if r.older && !t.downgrade {
			return nil, refuseDowngrade(r.Name, r.To)
		}
		changes = append(changes, r.Change)
	}
	if t.verb == "remove" {
		return z.addOtherArchitectures(ctx, t, changes)
	}
	return changes, nil
}

// addOtherArchitectures completes the plan of a removal, whose summary has each version of a package only once.
func (z *zypperManager) addOtherArchitectures(ctx context.Context, t task, changes []Change) ([]Change, error) {
	have, err := z.list(ctx)
	for _, p := range have {
		isTwin := func(c Change) bool { return c.Name == p.Name && c.From == p.Version }
		own := Change{Name: p.Name, Arch: p.Arch, From: p.Version}
		if slices.Contains(t.names, p.Name) && slices.ContainsFunc(changes, isTwin) && !slices.Contains(changes, own) {
			changes = append(changes, own)
		}
	}
	return changes, err
}

func (z *zypperManager) download(ctx context.Context, t task) ([]Change, error) {
	changes, err := z.plan(ctx, t)
	if err == nil && t.verb != "remove" && len(changes) > 0 {
		_, err = z.ask(ctx, z.verb(t, "--download-only")...)
	}
	return changes, ignoreStatus(err, zypperSkipped)
}

// do has the same options as plan. With --no-refresh it would use the old list of a repository that plan has skipped.
func (z *zypperManager) do(ctx context.Context, t task) (string, error) {
	out, err := z.transaction(ctx, z.zypper, z.args(z.verb(t)...)...)
	return out, ignoreStatus(err, zypperReboot, zypperRestart, zypperSkipped)
}
