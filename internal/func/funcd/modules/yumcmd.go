package modules

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/module"
)

// yumcmd changes packages on any machine, and answers in the format that programs written for yum parse.
func yumcmd() funcd.Module {
	m := funcd.Module{Name: "yumcmd", Version: "0.0.1", APIVersion: "0.1.0", Doc: "Installs, updates and removes packages."}
	config := funcd.Arg{Name: "config_dict", Type: "hash", Optional: true, Doc: "ignored"}
	for _, x := range []struct {
		name, doc string
		effect    module.Effect
	}{
		{"update", "Updates the given packages, or all packages if none is given.", module.Change},
		{"install", "Installs packages.", module.Change},
		{"remove", "Removes packages.", module.Destroy},
	} {
		m.Methods = append(m.Methods, funcd.Method{
			Name: x.name, Doc: x.doc, Effect: x.effect, Timeout: -1,
			Args: []funcd.Arg{{Name: "pkg", Type: "string", Optional: x.name == "update", Doc: "names or globs separated by spaces, or a list"}, config},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				return packageWork(ctx, env, x.name, words(args, 0))
			},
		})
	}
	m.Methods = append(
		m.Methods,
		funcd.Method{
			Name: "multiple", Doc: "Carries out several commands, such as \"install a b\", one after the other.", Effect: module.Destroy, Timeout: -1,
			Args: []funcd.Arg{{Name: "cmdlist", Type: "list"}}, Run: multiple,
		},
		funcd.Method{
			Name: "check_update", Doc: "Lists the packages that have an update.", Effect: module.Read, Timeout: -1,
			Args: []funcd.Arg{{
				Name: "filter", Type: "list",
				Optional: true, Doc: "globs that match package names",
			}, {
				Name: "repo", Type: "string",
				Optional: true, Doc: "only from this repository",
			}},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				return updates(ctx, env, true, words(args, 0), funcd.Args(args).Text(1, ""))
			},
		},
		funcd.Method{
			Name: "get_package_lists", Doc: "Lists packages by state: installed, updates.", Effect: module.Read, Timeout: -1,
			Args: []funcd.Arg{{Name: "pkgspec", Type: "string", Optional: true, Default: "installed,updates"}}, Run: packageLists,
		},
		funcd.Method{
			Name: "grep", Doc: "Lists the known updates whose names contain a word.", Effect: module.Read, Timeout: -1, Args: []funcd.Arg{{Name: "word", Type: "string"}},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				all, err := updates(ctx, env, false, nil, "") // grep asks many modules, and should not wait for repositories
				return grepped(funcd.Args(args).Text(0, ""), "yumcmd", map[string][]any{"check_update": all}), err
			},
		},
	)
	return m
}

// words splits argument i, a string or a list, into words.
func words(args funcd.Args, i int) []string {
	return strings.Fields(strings.Join(args.Texts(i), " "))
}

// packageWork installs, updates or removes packages. It returns a line for the command, for each pattern
// without a match, and for each changed package.
func packageWork(ctx context.Context, env *funcd.Env, action string, patterns []string) (string, error) {
	if len(patterns) == 0 && action != "update" {
		return "", funcd.Raise("%s requires at least one pkg", action)
	}
	text := "command: " + strings.TrimSpace(action+" "+strings.Join(patterns, " ")) + "\n"
	names, missed := patterns, []string(nil)
	var err error
	if action != "install" {
		if names, missed, err = matching(ctx, env, patterns); err != nil {
			return "", err
		}
	}
	changes, err := packageCall(ctx, env, action, names, len(patterns) == 0, false)
	if code := call.CodeOf(err); action == "install" && err != nil && (code == call.Failed || code == call.Invalid) {
		// One unknown name fails the whole call, so find the bad ones and install the rest.
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			_, bad := packageCall(ctx, env, action, []string{name}, false, true)
			if bad != nil {
				missed = append(missed, name)
			}
			return bad != nil
		})
		if len(missed) > 0 {
			changes, err = packageCall(ctx, env, action, names, false, false)
		}
	}
	if err != nil {
		return "", err
	}
	for _, name := range missed {
		text += "No " + action + " matched for " + name + "\n"
	}
	return text + strings.Join(changes, ""), nil
}

// matching returns the installed packages that patterns match, and the patterns that
// match none.
func matching(ctx context.Context, env *funcd.Env, patterns []string) (names, missed []string, err error) {
	if len(patterns) == 0 {
		return nil, nil, nil
	}
	all, err := findPackages(ctx, env, "*")
	for _, pattern := range patterns {
		some := false
		for _, p := range all {
			if ok, _ := path.Match(pattern, p.Name); ok {
				names, some = append(names, p.Name), true
			}
		}
		if !some {
			missed = append(missed, pattern)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), missed, err
}

// packageCall returns a line for each package that changed, or would.
func packageCall(ctx context.Context, env *funcd.Env, action string, names []string, all, dry bool) ([]string, error) {
	if len(names) == 0 && !all {
		return nil, nil
	}
	in := map[string]any{"names": names, "dry_run": dry}
	method := "package." + action
	switch action {
	case "update":
		method, in["refresh"] = "package.upgrade", true
	case "install":
		in["refresh"], in["skip_unavailable"] = !dry, true // Func's callers cannot ask for that
	}
	if action != "remove" {
		in["remove_conflicts"] = true // Func's callers cannot ask for that either.
	}
	var out struct {
		Changes []struct{ Name, Arch, From, To string }
	}
	if err := env.Call(ctx, method, in, &out); err != nil {
		return nil, err
	}
	lines := make([]string, len(out.Changes))
	for i, c := range out.Changes {
		version := cmp.Or(c.To, c.From)
		lines[i] = installed{Name: c.Name, Version: version, Arch: c.Arch}.String() + "\n"
	}
	return lines, nil
}

// String is yum's form of a package: [EPOCH:]NAME-VERSION-RELEASE.ARCH.
func (p installed) String() string {
	epoch, version, ok := strings.Cut(p.Version, ":")
	if !ok {
		return p.Name + "-" + p.Version + "." + p.Arch
	}
	return epoch + ":" + p.Name + "-" + version + "." + p.Arch
}

func multiple(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	var commands [][]string
	for _, line := range funcd.Args(args).Texts(0) {
		f := strings.Fields(line)
		if len(f) == 0 || !slices.Contains([]string{"install", "update", "remove"}, f[0]) {
			return nil, funcd.Raise("invalid command %q: it must begin with install, update or remove", line)
		}
		commands = append(commands, f)
	}
	text := ""
	for _, f := range commands {
		more, err := packageWork(ctx, env, f[0], f[1:])
		if err != nil {
			return nil, err
		}
		text += more
	}
	return text, nil
}

// updates lists the pending updates whose names match a glob in filter. With refresh it first updates the
// package lists.
func updates(ctx context.Context, env *funcd.Env, refresh bool, filter []string, repo string) ([]any, error) {
	var found struct {
		Updates, Held []struct{ Name, Arch, To, Origin, Reason string }
		Cut           int
	}
	if err := env.Call(ctx, "package.pending", map[string]any{"refresh": refresh}, &found); err != nil {
		return nil, err
	}
	if found.Cut > 0 {
		return nil, funcd.Raise("too many updates for one response")
	}
	out := []any{}
	for _, u := range slices.Concat(found.Updates, found.Held) {
		if u.Reason == "excluded" { // yum hides these too; apt lists a held package
			continue
		}
		wanted := len(filter) == 0 || slices.ContainsFunc(filter, func(glob string) bool { ok, _ := path.Match(glob, u.Name); return ok })
		if wanted && strings.Contains(u.Origin, repo) {
			out = append(out, installed{Name: u.Name, Version: u.To, Arch: u.Arch}.String())
		}
	}
	return out, nil
}

func packageLists(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	out := map[string]any{}
	for kind := range strings.SplitSeq(funcd.Args(args).Text(0, "installed,updates"), ",") {
		switch strings.TrimSpace(kind) {
		case "installed":
			all, err := findPackages(ctx, env, "*")
			if err != nil {
				return nil, err
			}
			all = slices.DeleteFunc(all, installed.unfinished)
			list := make([]any, len(all))
			for i, p := range all {
				list[i] = p.String()
			}
			out["installed"] = list
		case "updates":
			list, err := updates(ctx, env, true, nil, "")
			if err != nil {
				return nil, err
			}
			out["updates"] = list
		default:
			return nil, funcd.Raise("unsupported package list %q; use installed or updates", kind)
		}
	}
	return out, nil
}
