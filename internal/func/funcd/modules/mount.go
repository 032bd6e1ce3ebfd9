package modules

import (
	"context"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func mount() funcd.Module {
	dir := funcd.Arg{Name: "dir", Type: "string", Doc: "absolute path of the mount point"}
	flag := func(name, doc string) funcd.Arg {
		return funcd.Arg{Name: name, Type: "boolean", Optional: true, Default: false, Doc: doc}
	}
	return funcd.Module{
		Name: "mount", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Mounts and unmounts file systems.",
		Methods: []funcd.Method{
			{Name: "list", Doc: "Lists the mounts: {device, dir, type, options}.", Effect: module.Read, Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
				return mounts(ctx, env)
			}},
			{
				Name: "mount", Doc: "Mounts a file system; returns whether it is mounted.", Effect: module.Change, Secret: true,
				Args: []funcd.Arg{
					{Name: "device", Type: "string"},
					dir,
					{Name: "type", Type: "string", Optional: true, Default: "auto"},
					{Name: "options", Type: "string", Optional: true, Doc: "mount options, separated by commas"},
					flag("createdir", "create the directory, which must not exist"),
				},
				Run: mountIt,
			},
			{
				Name: "umount", Doc: "Unmounts a file system; returns whether it is unmounted.", Effect: module.Destroy,
				Args: []funcd.Arg{dir, flag("killall", "kill every process that uses it"), flag("force",
					"force the unmount, for a network file system whose server is unreachable"), flag("lazy",
					"unmount it when it is no longer in use")},
				Run: unmount,
			},
			{
				Name: "inventory", Doc: "Lists the mounts.", Effect: module.Read, Args: []funcd.Arg{{Name: "flatten", Type: "boolean", Optional: true, Default: true, Doc: "ignored"}},
				Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) { return mounts(ctx, env) },
			},
			{
				Name: "grep", Doc: "Searches the list of mounts for a word.",
				Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}}, Run: grepMounts,
			},
		},
	}
}

// mounts returns the fields of /proc/mounts, without its escapes.
func mounts(ctx context.Context, env *funcd.Env) ([]any, error) {
	var found struct {
		Mounts []struct{ Path, Source, Type, Options, Super string }
		More   bool
	}
	if err := env.Call(ctx, "mount.list", nil, &found); err != nil {
		return nil, err
	}
	out := []any{}
	for _, m := range found.Mounts {
		out = append(out, map[string]any{
			"device": xmlrpc.Text(m.Source), "dir": xmlrpc.Text(m.Path), "type": xmlrpc.Text(m.Type), "options": xmlrpc.Text(joinOptions(m.Options, m.Super)),
		})
	}
	if found.More {
		env.Tell("too many mounts for one response; the list is incomplete")
	}
	return out, nil
}

// joinOptions merges the options of a mount and of its file system, as /proc/mounts does. Either can make
// it read-only.
func joinOptions(mount, super string) string {
	access, mount, _ := strings.Cut(mount, ",")
	more, super, _ := strings.Cut(super, ",")
	if more == "ro" {
		access = more
	}
	all := []string{access}
	for _, part := range []string{mount, super} {
		if part != "" {
			all = append(all, part)
		}
	}
	return strings.Join(all, ",")
}

func mountIt(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	dir, kind := a.Text(1, ""), a.Text(2, "auto")
	if kind == "auto" {
		kind = ""
	}
	if a.Bool(4, false) {
		if kindOf(ctx, env, dir) != "" {
			env.Tell("%s already exists", dir)
			return false, nil
		}
		if err := env.Call(ctx, "file.mkdir", map[string]any{"path": dir, "parents": true}, nil); err != nil {
			return failureValue(env, err, false)
		}
	}
	return answer(env, env.Call(ctx, "mount.mount", map[string]any{"source": a.Text(0, ""), "path": dir, "type": kind, "options": strings.Join(a.Texts(3), ",")}, nil))
}

func unmount(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	dir := a.Text(0, "")
	if a.Bool(1, false) {
		var is struct{ Changed bool }
		if err := env.Call(ctx, "mount.umount", map[string]any{"path": dir, "dry_run": true}, &is); err != nil || !is.Changed {
			return answer(env, err)
		}
		if err := killUsers(ctx, env, dir); err != nil {
			return nil, err
		}
	}
	return answer(env, env.Call(ctx, "mount.umount", map[string]any{"path": dir, "force": a.Bool(2, false), "lazy": a.Bool(3, false)}, nil))
}

// killUsers kills the processes that use the mount at dir, except the agent and process 1. Without -M,
// fuser would list the users of the enclosing file system if dir had just been unmounted.
func killUsers(ctx context.Context, env *funcd.Env, dir string) error {
	pids, _, _, err := program(ctx, env, nil, "fuser", "-M", "-m", dir)
	if err != nil {
		return err
	}
	for _, pid := range strings.Fields(pids) {
		n, err := strconv.Atoi(pid)
		if err != nil {
			continue
		}
		if err := env.Call(ctx, "process.kill", map[string]any{"pid": n, "signal": "KILL", "wait": "5s"}, nil); err != nil {
			env.Tell("%s", call.DetailOf(err)) // it may have exited; a survivor keeps the mount busy
		}
	}
	return context.Cause(ctx)
}

// answer returns true, or false after passing the reason to env.Tell.
func answer(env *funcd.Env, err error) (any, error) {
	if err != nil {
		return failureValue(env, err, false)
	}
	return true, nil
}

func grepMounts(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	list, err := mounts(ctx, env)
	if err != nil {
		return nil, err
	}
	word := strings.ToLower(strings.TrimSpace(funcd.Args(args).Text(0, "")))
	var hits []any
	for _, m := range list {
		for _, field := range []string{"device", "dir", "type", "options"} {
			if v, ok := m.(map[string]any)[field].(string); ok && strings.Contains(strings.ToLower(v), word) {
				hits = append(hits, map[string]any{field: v})
			}
		}
	}
	return grepped("", "mount", map[string][]any{"list": hits}), nil
}
