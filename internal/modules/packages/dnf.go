package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
)

type dnfManager struct {
	rpmDatabase
	dialect
	dnf string // path of the program
}

// A dialect has the words in which dnf 4 and dnf5 differ. The parsers read the output of both.
type dialect struct {
	options    []string // for each run
	showTable  []string // options that keep a quiet configuration from hiding the transaction table
	noExcludes []string // options that lift excludes and version locks
	check      string   // the command that lists updates
	advisories string   // the command that lists advisories
	manual     string   // the subcommand of mark for a manually installed package
	obsoletes  []string // the command that lists replacements, if check leaves them out
	repolist   []string // the command that lists repositories, if their files do not tell
}

// dialectOf returns the dialect of a program. Since Fedora 41, dnf is a link to dnf5.
func dialectOf(file string) dialect {
	if target, err := filepath.EvalSymlinks(file); err == nil && filepath.Base(target) == "dnf5" {
		return dialect{
			noExcludes: []string{"--setopt=disable_excludes=*"}, check: "check-upgrade", advisories: "advisory",
			obsoletes: []string{"list", "--obsoletes"}, repolist: []string{"repolist"}, manual: "user",
		}
	}
	return dialect{
		options:    []string{"--setopt=exit_on_lock=1", "--setopt=strict=1", "--color=never"},
		showTable:  []string{"--setopt=debuglevel=2"},
		noExcludes: []string{"--disableexcludes=all", "--disableplugin=versionlock"}, check: "check-update", advisories: "updateinfo",
		manual: "install",
	}
}

func (d *dnfManager) name() string { return "dnf" }

// Exit statuses of dnf (dnf(8)).
const (
	dnfAborted = 1   // after --assumeno, or an error
	dnfUpdates = 100 // of check-update: there are some
	dnfLocked  = 200 // of dnf 4, with exit_on_lock
)

// args returns the whole arguments of dnf. With complete, an unreachable repository is an error even if its
// configuration says skip_if_unavailable, as Fedora's does.
func (d *dnfManager) args(complete bool, words ...string) []string {
	args := slices.Concat(d.options, d.m.dnf)
	if d.m.releasever != "" && d.m.isAmazonLinux() {
		args = append(args, "--releasever="+d.m.releasever)
	}
	if d.m.cacheOnly {
		args = append(args, "--cacheonly")
	}
	if d.m.keepsLists {
		args = append(args, "--setopt=*.metadata_expire=-1")
	}
	if complete {
		args = append(args, "--setopt=*.skip_if_unavailable=0")
	} else if d.m.skipUnavailable {
		args = append(args, "--setopt=*.skip_if_unavailable=1")
	}
	return append(args, words...)
}

// query runs a command whose answer is wrong without the lists of all repositories.
func (d *dnfManager) query(ctx context.Context, words ...string) (string, error) {
	out, err := d.output(ctx, d.dnf, d.args(!d.m.skipUnavailable, words...)...)
	if err != nil && strings.Contains(err.Error(), "Failed to download metadata") {
		err = fmt.Errorf("%s: %w", fetchLists, err)
	}
	if err != nil && d.m.cacheOnly && strings.Contains(err.Error(), "no cache for") {
		err = errors.New("dnf is missing a package list; fetch it with package.pending refresh=true")
	}
	return out, err
}

func (d *dnfManager) refresh(ctx context.Context) error {
	// With dnf5, --refresh misses a cache that is not in the default directory. --quiet would hide the mirror's address.
	words := []string{"--assumeyes", "--refresh", "--setopt=*.metadata_expire=0", "makecache"}
	_, err := d.output(ctx, d.dnf, d.args(true, words...)...)
	if err != nil && d.m.skipUnavailable && !d.locked(err) {
		_, _ = d.output(ctx, d.dnf, d.args(false, words...)...) // dnf stopped at the first repository that failed

		// Otherwise dnf would use the old list of that repository, and then fail to download its packages.
		d.options = append(d.options, "--setopt=*.metadata_expire=0")
	}
	return err
}

// Since version 5.4, dnf5 holds one of these locks during a command that changes packages. Another dnf5 waits for
// it without a limit.
const (
	dnf5Lock      = "/var/lib/dnf/system-repo.lock"
	earlyDnf5Lock = "/usr/lib/sysimage/libdnf5/system-repo.lock"
)

// holder looks at dnf5's lock, and at rpm's own, which every version of dnf holds during a transaction.
func (d *dnfManager) holder(ctx context.Context) holder {
	return cmp.Or(lockHolder(d.m.root+dnf5Lock, d.m.root+earlyDnf5Lock), d.rpmDatabase.holder(ctx))
}

func (d *dnfManager) locked(err error) bool {
	status, ok := process.Status(err)
	return ok && (status == dnfLocked || slices.ContainsFunc([]string{
		" already locked by ",                   // dnf 4 sometimes exits with 1 if the holder exits at that moment
		"Failed to obtain rpm transaction lock", // dnf5
		"can't create transaction lock",         // rpm
	}, func(text string) bool { return strings.Contains(err.Error(), text) }))
}

func (d *dnfManager) available(ctx context.Context, have inventory, security bool) (offer, error) {
	options := slices.Clone(d.noExcludes)
	if security { // A preferred repository hides the fixes that others have for its packages.
		options = append(options, "--setopt=*.priority=99")
	}
	updates, err := d.updates(ctx, have, security, options...)
	return offer{updates: updates, security: security}, err
}

// listRepos returns the enabled repositories. dnf5 has several folders of them, and overrides, so it is asked.
func (d *dnfManager) listRepos(ctx context.Context) (ids []string) {
	if d.repolist == nil {
		return d.m.listEnabledRepos("/etc/yum.repos.d/*.repo", "/etc/dnf/dnf.conf")
	}

	out, _ := d.query(ctx, d.repolist...) // The search for updates reports a broken configuration.
	for line := range strings.Lines(out) {
		id, _, _ := strings.Cut(line, " ")
		ids = append(ids, id)
	}
	return ids
}

func (d *dnfManager) describeLists(ctx context.Context) listState {
	var repos [][]string
	for _, id := range d.listRepos(ctx) {
		const hash = "-????????????????/repodata/*primary*" // The hash is that of the repository's address.
		repos = append(repos, d.m.globLists("/var/cache/dnf/"+id+hash, "/var/cache/libdnf5/"+id+hash))
	}

	date := findOldestRepo(repos)
	if date.IsZero() { // The repositories are defined elsewhere.
		date = findNewestTime(d.m.globLists(dnfLists...))
	}
	return listState{date: date, isFrozen: d.m.isFrozen()}
}

func (d *dnfManager) withoutSkipping() manager {
	if !d.m.skipUnavailable {
		return nil
	}
	strict := *d
	strict.m.skipUnavailable = false
	return &strict
}

func (d *dnfManager) findReal(ctx context.Context, names []string) ([]string, error) {
	words := append([]string{"--quiet", "repoquery", "--qf", "%{name}\n"}, names...)
	out, err := d.output(ctx, d.dnf, d.args(false, words...)...)
	return strings.Fields(out), err
}

func (d *dnfManager) installable(ctx context.Context, have inventory, o offer) (updates, held []Update, err error) {
	if len(o.updates) == 0 {
		return nil, nil, nil
	}
	if updates, err = d.updates(ctx, have, o.security); err != nil {
		return nil, nil, err
	}
	for _, u := range o.updates {
		if !slices.ContainsFunc(updates, func(v Update) bool { return u.samePackage(v) && u.To == v.To }) {
			u.Reason = "excluded"
			held = append(held, u)
		}
	}
	return updates, held, nil
}

// narrow leaves the choice to dnf's --security. It keeps only the names that have a security update, because
// dnf5 fails on any other.
func (d *dnfManager) narrow(_ context.Context, t task, updates []Update) (task, bool, error) {
	if len(t.names) == 0 || !t.security {
		return t, true, nil
	}
	t.names = slices.DeleteFunc(slices.Clone(t.names), func(name string) bool {
		return !slices.ContainsFunc(updates, func(u Update) bool { return means(name, u.Name, u.Arch) })
	})
	return t, len(t.names) > 0, nil
}

// updates asks check-update. repoquery ignores the priorities of repositories, and misses a security fix
// that a later version has replaced.
func (d *dnfManager) updates(ctx context.Context, have inventory, security bool, options ...string) ([]Update, error) {
	words := append(slices.Clone(options), d.check)
	if security {
		words = append(words, "--security")
	}
	out, err := d.query(ctx, words...)
	if status, ok := process.Status(err); ok && status == dnfUpdates {
		err = nil
	}
	if err == nil && d.obsoletes != nil && !security {
		var more string
		more, err = d.query(ctx, slices.Concat(options, d.obsoletes)...)
		out, err = out+more, ignoreStatus(err, dnfAborted) // Some versions fail if the list is empty.
	}
	return parseUpgrades(out, have), err
}

// plainVersion drops an epoch of 0, which is the same as no epoch.
func plainVersion(evr string) string { return strings.TrimPrefix(evr, "0:") }

// verb returns the arguments of dnf for a task. A name begins with a letter or digit, so it cannot be
// mistaken for an option.
func (d *dnfManager) verb(t task) []string {
	words := []string{t.verb}
	if t.security {
		words = append(words, "--security")
	}
	for _, n := range t.names {
		name, version, _ := strings.Cut(n, "=")
		name, arch, _ := strings.Cut(name, ":")
		if version != "" {
			name += "-" + version
		}
		if arch != "" {
			name += "." + arch
		}
		words = append(words, cmp.Or(t.files[n], name))
	}
	return words
}

func (d *dnfManager) plan(ctx context.Context, t task) ([]Change, error) {
	return d.table(ctx, t, append([]string{"--assumeno"}, d.verb(t)...))
}

func (d *dnfManager) download(ctx context.Context, t task) ([]Change, error) {
	if t.verb == "remove" {
		return d.plan(ctx, t)
	}
	return d.table(ctx, t, slices.Concat([]string{"--assumeyes"}, d.verb(t), []string{"--downloadonly"}))
}

// table runs dnf without a transaction, and returns the changes in its table. dnf downgrades without asking,
// so table refuses a downgrade that the task does not allow.
func (d *dnfManager) table(ctx context.Context, t task, words []string) ([]Change, error) {
	out, err := d.output(ctx, d.dnf, d.args(false, slices.Concat(d.showTable, words)...)...)
	rows := parseTable(out)
	if status, ok := process.Status(err); ok && status == dnfAborted && len(rows) > 0 && words[0] == "--assumeno" {
		err = nil
	}
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		if !r.older || t.downgrade {
			continue
		}
		if d.m.isFrozen() && !strings.Contains(strings.Join(t.names, " "), "=") { // A downgrade would undo a fix.
			return nil, call.Errorf(call.Failed, "the installed %s is newer than the version in this release. %s",
				r.Name, frozen)
		}
		return nil, refuseDowngrade(r.Name, r.To)
	}
	installed, err := d.list(ctx)
	return difference(installed, apply(rows, installed)), err
}

func refuseDowngrade(name, version string) error {
	return call.Errorf(call.Failed, "%s would be downgraded to %s; use downgrade=true to allow that", name, version)
}

func (d *dnfManager) do(ctx context.Context, t task) (string, error) {
	return d.transaction(ctx, d.dnf, d.args(false, append([]string{"--assumeyes"}, d.verb(t)...)...)...)
}

var errNoVersionlock = call.Errorf(call.Failed, "dnf needs its plugin versionlock for holds; install the package "+
	"python3-dnf-plugin-versionlock, and enable plugins")

// runVersionlock needs no repository, so a hold works while the mirrors are down.
func (d *dnfManager) runVersionlock(ctx context.Context, words ...string) (string, error) {
	words = append([]string{"--disablerepo=*", "versionlock"}, words...)
	out, err := d.output(ctx, d.dnf, d.args(false, words...)...)
	if err != nil && strings.Contains(err.Error(), "No such command") {
		return "", errNoVersionlock
	}
	return out, err
}
