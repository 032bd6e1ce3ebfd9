package packages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
)

type aptManager struct {
	tools
	apt, cache, query string // paths of the programs
}

func (a *aptManager) name() string { return "apt" }

func (a *aptManager) list(ctx context.Context) ([]Package, error) {
	out, err := a.output(ctx, a.query, "--show", `--showformat=${db:Status-Abbrev}\t${Package}\t${Version}\t${Architecture}\n`)
	if err != nil {
		return nil, err
	}
	return parseDpkg(out), nil
}

func (a *aptManager) listSources(ctx context.Context) ([]Package, error) {
	const format = `${db:Status-Abbrev}\t${source:Package}\t${source:Version}\t${Architecture}\n`
	out, err := a.output(ctx, a.query, "--show", "--showformat="+format)
	return parseDpkg(out), err
}

// findProvisions leaves out a name that a package in the lists has, because apt always means that package then.
func (a *aptManager) findProvisions(ctx context.Context, names []string) ([]provision, error) {
	out, err := a.output(ctx, a.query, "--show", `--showformat=${Package}\t${Architecture}\t${Provides}\n`)
	all := parseProvisions(out, names)
	if err != nil || len(all) == 0 {
		return nil, err
	}

	names = nil
	for _, p := range all {
		names = append(names, p.name)
	}
	offered, err := a.findReal(ctx, names)
	return slices.DeleteFunc(all, func(p provision) bool { return slices.Contains(offered, p.name) }), err
}

func (a *aptManager) findReal(ctx context.Context, names []string) (offered []string, _ error) {
	out, err := a.output(ctx, a.cache, append([]string{"policy", "--"}, names...)...)
	var name string
	for line := range strings.Lines(out) {
		if !strings.HasPrefix(line, " ") {
			name, _, _ = strings.Cut(line, ":")
		} else if strings.HasPrefix(line, "  Candidate: ") && !strings.Contains(line, "(none)") {
			offered = append(offered, name)
		}
	}
	return offered, err
}

// findVersioned finds nothing: apt knows only NAME=VERSION.
func (a *aptManager) findVersioned(inventory, string) inventory { return nil }

// parseDpkg parses the output of list's dpkg-query call. Each line has the desired action and status ("ii
// ", "rc "; see dpkg-query(1)), the name, the version and the architecture.
func parseDpkg(out string) []Package {
	var all []Package
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(f) != 4 || len(f[0]) < 2 || f[1] == "" {
			continue
		}
		state, ok := dpkgStates[f[0][1]]
		if f[0][2:] == "R" && state != halfInstalled {
			state = reinstRequired
		}
		if ok {
			all = append(all, Package{Name: f[1], Version: f[2], Arch: f[3], State: state, Held: f[0][0] == 'h'})
		}
	}
	return all
}

func (a *aptManager) refresh(ctx context.Context) error {
	r, err := process.System.Run(ctx, a.command(a.apt, "-qq", "-o", "APT::Update::Error-Mode=any", "update"))
	switch {
	case r == nil:
		return err
	case err != nil:
		return fmt.Errorf("apt-get: %w%s", err, r.Words())
	case strings.Contains(r.Words(), "W: Failed to fetch"): // apt before 2.1.16 has no Error-Mode, and exits with 0
		return fmt.Errorf("apt-get%s", r.Words())
	}
	return nil
}

func (a *aptManager) holder(context.Context) holder {
	return lockHolder(a.m.root+"/var/lib/dpkg/lock-frontend", a.m.root+"/var/lib/dpkg/lock")
}

// interrupted reports whether apt-get refuses to work until dpkg has configured what an earlier run left.
func interrupted(err error) bool {
	return err != nil && strings.Contains(err.Error(), "dpkg was interrupted")
}

// locked matches the messages of apt and dpkg, because they have no exit status for a held lock.
func (a *aptManager) locked(err error) bool {
	s := err.Error()
	return strings.Contains(s, "Could not get lock ") || strings.Contains(s, "is another process using it?") || strings.Contains(s, "Unable to lock ") ||
		strings.Contains(s, "locked by another process")
}

const allowHeld = "--allow-change-held-packages"

// get runs apt-get for work that changes no package.
func (a *aptManager) get(ctx context.Context, args ...string) (string, error) {
	out, err := a.output(ctx, a.apt, args...)
	return out, explainHold(err)
}

// explainHold replaces apt's advice to use an option that a call cannot pass.
func explainHold(err error) error {
	if err != nil && strings.Contains(err.Error(), allowHeld) {
		return call.Errorf(call.Failed, "this would change a held package; list the holds with apt-mark showhold, "+
			"and release one with package.unhold NAME")
	}
	return err
}

// verb returns the arguments of apt-get for a task.
func (a *aptManager) verb(t task) []string {
	// Without a terminal, the errors of dpkg and its scripts reach standard error.
	words := []string{"-o", "Dpkg::Use-Pty=0", "-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold"}
	if t.reinstall {
		words = append(words, "--reinstall")
	}
	if t.downgrade {
		words = append(words, "--allow-downgrades")
	}
	if t.partial {
		words = append(words, "--fix-missing")
	}
	if t.security || t.verb == fixBroken {
		words = append(words, "--no-remove")
	}
	switch {
	case t.verb == fixBroken:
		return append(words, "--fix-broken", "install")
	case t.verb == "install":
		words = append(words, "install")
	case t.verb == "remove" && t.purge:
		words = append(words, "purge")
	case t.verb == "remove":
		words = append(words, "remove")
	case len(t.names) == 0:
		return append(words, "--with-new-pkgs", "upgrade") // never removes a package
	default:
		words = append(words, "-o", "APT::Get::Mark-Auto=true", "--only-upgrade", "install") // a dependency stays marked as one
	}
	words = append(words, "--")
	for _, name := range t.names {
		words = append(words, cmp.Or(t.files[name], name))
	}
	return words
}

func (a *aptManager) plan(ctx context.Context, t task) ([]Change, error) {
	if err := a.check(ctx, t); err != nil {
		return nil, err
	}
	steps, err := a.simulate(ctx, a.verb(t)...)
	if err != nil && strings.Contains(err.Error(), "--allow-downgrades") {
		return nil, call.Errorf(call.Failed, "a package would be downgraded; use downgrade=true to allow that")
	} else if err != nil {
		return nil, err
	}
	var all []Change
	for _, s := range steps {
		switch s.verb {
		case "Inst":
			all = append(all, Change{Name: s.name, Arch: s.arch, From: s.from, To: s.to})
		case "Remv", "Purg":
			all = append(all, Change{Name: s.name, From: s.from})
		}
	}
	return all, nil
}

func (a *aptManager) simulate(ctx context.Context, words ...string) ([]step, error) {
	out, err := a.get(ctx, append([]string{"-q", "--simulate", "--yes"}, words...)...)
	if err != nil {
		return nil, err
	}
	return parseSimulation(out), nil
}

func (a *aptManager) download(ctx context.Context, t task) ([]Change, error) {
	if t.verb == configure {
		return nil, nil
	}
	changes, err := a.plan(ctx, t)
	if err == nil && slices.ContainsFunc(changes, func(c Change) bool { return c.To != "" }) {
		_, err = a.get(ctx, append([]string{"-qq", "--yes", "--download-only"}, a.verb(t)...)...)
		if t.partial && ctx.Err() == nil { // The transaction reports what is missing.
			err = nil
		}
	}
	return changes, err
}

func (a *aptManager) do(ctx context.Context, t task) (string, error) {
	if t.verb != configure {
		options := []string{"-qq", "--yes"}
		if t.noRemove { // The lists may have changed since the plan.
			options = append(options, "--no-remove")
		}
		out, err := a.transaction(ctx, a.apt, append(options, a.verb(t)...)...)
		return out, explainHold(err)
	}
	dpkg, err := process.Find("dpkg")
	if err != nil {
		return "", err
	}
	return a.transaction(ctx, dpkg, "--force-confdef", "--force-confold", "--configure", "--pending")
}

// check verifies that each name is a known package. apt-get treats any other name as a regular expression,
// so "x.y" would install "xzy".
func (a *aptManager) check(ctx context.Context, t task) error {
	if t.verb != "install" {
		return nil // All names are installed packages.
	}
	var names []string
	for _, n := range t.names {
		if name, _, _ := strings.Cut(n, "="); t.files[n] == "" {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	out, err := a.output(ctx, a.cache, append([]string{"policy", "--"}, names...)...)
	if err != nil {
		return err
	}
	known := parsePolicy(out)
	for _, n := range names {
		if name, _, _ := strings.Cut(n, ":"); !known[name] && strings.HasSuffix(n, ".deb") {
			return call.Errorf(call.Failed, "apt cannot find the package %q; for a file on the machine, give its "+
				"absolute path", n)
		} else if !known[name] {
			return call.Errorf(call.Failed, "apt cannot find the package %q; use refresh=true to update the package "+
				"lists first", n)
		}
	}
	return nil
}

// dropReplaced returns those of some removed packages that no package of a plan declares to replace.
func (a *aptManager) dropReplaced(ctx context.Context, t task, removed []string, planned []Change) ([]string, error) {
	args := strings.Fields("depends --important --no-depends --no-pre-depends --replaces")
	for _, file := range t.files {
		args = append(args, "--with-source", file)
	}
	args = append(args, "--")
	for _, c := range planned {
		if c.To != "" {
			args = append(args, c.Name+":"+c.Arch+"="+c.To)
		}
	}
	out, err := a.output(ctx, a.cache, args...)
	replaced := strings.Fields(out) // A virtual name is followed by the packages that provide it.
	return slices.DeleteFunc(removed, func(name string) bool { return slices.Contains(replaced, name) }), err
}

// parsePolicy returns the package names in the output of apt-cache policy. Each package has a line
// "name:", followed by indented lines.
func parsePolicy(out string) map[string]bool {
	known := map[string]bool{}
	for line := range strings.Lines(out) {
		if name, ok := strings.CutSuffix(strings.TrimSuffix(line, "\n"), ":"); ok && name != "" && name[0] != ' ' {
			name, _, _ = strings.Cut(name, ":") // name:arch for a foreign architecture
			known[name] = true
		}
	}
	return known
}

// step is one action in the output of apt-get --simulate.
type step struct {
	verb, name, arch, from, to, origin string
}

// parseSimulation parses lines such as
//
//	Inst base [1.0] (1.1 Debian:12/stable [amd64])
//	Inst app (2.0 Debian:12/stable, Debian-Security:12/stable-security [all]) [x ]
//	Remv app [2.0]
//
// and skips all others.
func parseSimulation(out string) []step {
	var all []step
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 3 || f[0] != "Inst" && f[0] != "Remv" && f[0] != "Purg" {
			continue
		}
		name, _, _ := strings.Cut(f[1], ":")
		s := step{verb: f[0], name: name}
		if v, ok := strings.CutPrefix(f[2], "["); ok {
			s.from = strings.TrimSuffix(v, "]")
		}
		if _, rest, ok := strings.Cut(line, "("); ok && s.verb == "Inst" {
			rest, _, _ = strings.Cut(rest, ")")
			g := strings.Fields(rest)
			if len(g) < 2 {
				continue
			}
			s.to = g[0]
			if arch := g[len(g)-1]; strings.HasPrefix(arch, "[") {
				s.arch = strings.Trim(arch, "[]")
				g = g[:len(g)-1]
			}
			s.origin = strings.Join(g[1:], " ")
		}
		all = append(all, s)
	}
	return all
}
