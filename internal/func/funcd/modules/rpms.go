package modules

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

// rpms shows the packages of any machine in rpm's form.
func rpms() funcd.Module {
	flatten := funcd.Arg{Name: "flatten", Type: "boolean", Optional: true, Default: true, Doc: "return text instead of lists"}
	pattern := funcd.Arg{Name: "pattern", Type: "string", Doc: "glob to match package names against"}
	perhaps := pattern
	perhaps.Optional, perhaps.Default = true, ""
	return funcd.Module{
		Name: "rpms", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Queries the installed packages.",
		Methods: []funcd.Method{
			{Name: "inventory", Doc: "Lists all packages.", Effect: module.Read, Args: []funcd.Arg{flatten}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				return listPackages(ctx, env, "", funcd.Args(args).Bool(0, true))
			}},
			{Name: "glob", Doc: "Lists packages by their names: NAME EPOCH VERSION RELEASE ARCH.", Effect: module.Read, Args: []funcd.Arg{pattern, flatten}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				a := funcd.Args(args)
				return listPackages(ctx, env, a.Text(0, ""), a.Bool(1, true))
			}},
			{
				Name: "verify", Doc: "Finds files that differ from their packages: NAME FILE PROBLEM.", Effect: module.Read, Timeout: -1,
				Args: []funcd.Arg{perhaps, flatten}, Run: verifyPackages,
			},
			{Name: "grep", Doc: "Lists the packages whose lines contain a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				all, err := listPackages(ctx, env, "", true)
				return grepped(funcd.Args(args).Text(0, ""), "rpms", map[string][]any{"inventory": all}), err
			}},
		},
	}
}

// installed is a package in an answer of the module package.
type installed struct{ Name, Version, Arch, State string }

// unfinished reports whether dpkg has not wholly configured a package. Func's lists cannot show that.
func (p installed) unfinished() bool { return p.State != "" }

// parts returns name, epoch, version, release and architecture. A release is what comes
// after the last hyphen, with dpkg too.
func (p installed) parts() (name string, epoch int, version, release, arch string) {
	version = p.Version
	if e, rest, ok := strings.Cut(version, ":"); ok {
		if n, err := strconv.Atoi(e); err == nil {
			epoch, version = n, rest
		}
	}
	if i := strings.LastIndexByte(version, '-'); i >= 0 {
		version, release = version[:i], version[i+1:]
	}
	return p.Name, epoch, version, release, p.Arch
}

func findPackages(ctx context.Context, env *funcd.Env, pattern string) ([]installed, error) {
	pattern = cmp.Or(pattern, "*")
	var out struct {
		Packages []installed
		Cut      int
	}
	err := env.Call(ctx, "package.list", map[string]any{"pattern": pattern}, &out)
	if err == nil && out.Cut > 0 {
		err = funcd.Raise("too many packages for one response; use a pattern to select fewer")
	}
	return out.Packages, err
}

func listPackages(ctx context.Context, env *funcd.Env, pattern string, flatten bool) ([]any, error) {
	found, err := findPackages(ctx, env, pattern)
	found = slices.DeleteFunc(found, installed.unfinished)
	out := make([]any, len(found))
	for i, p := range found {
		name, epoch, version, release, arch := p.parts()
		if flatten {
			out[i] = strings.Join([]string{name, strconv.Itoa(epoch), version, release, arch}, " ")
		} else {
			out[i] = []any{name, epoch, version, release, arch}
		}
	}
	if flatten {
		slices.SortFunc(out, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
	}
	return out, err
}

func verifyPackages(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	pattern := a.Text(0, "")
	pattern = cmp.Or(pattern, "*")
	var found struct {
		Files []struct {
			Package, File string
			Problems      []string
		}
		Cut int
	}
	if err := env.Call(ctx, "package.verify", map[string]any{"pattern": pattern}, &found); err != nil {
		return nil, err
	}
	if found.Cut > 0 {
		return nil, funcd.Raise("too many files for one response; use a pattern to select fewer packages")
	}
	out := []any{}
	for _, f := range found.Files {
		for _, problem := range f.Problems {
			if a.Bool(1, true) {
				out = append(out, xmlrpc.Text(f.Package+" "+f.File+" "+problem))
			} else {
				out = append(out, []any{f.Package, xmlrpc.Text(f.File), problem})
			}
		}
	}
	return out, nil
}
