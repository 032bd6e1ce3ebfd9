package modules

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func service() funcd.Module { return here.module() }

// machine holds the paths of the init system. Tests use their own.
type machine struct {
	booted  string // exists if systemd runs (sd_booted(3))
	scripts string // the directory of init scripts
	links   string // holds the runlevel directories, rc3.d or rc.d/rc3.d
}

var here = machine{booted: "/run/systemd/system", scripts: "/etc/init.d", links: "/etc"}

func (m machine) module() funcd.Module {
	out := funcd.Module{
		Name: "service", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Starts, stops and lists systemd units, or init scripts on a machine without systemd.",
		Missing: func() string {
			if _, err := os.Stat(m.scripts); err != nil && !m.systemd() {
				return "this machine has neither systemd nor " + m.scripts
			}
			return ""
		},
	}
	name := funcd.Arg{Name: "name", Type: "string", Validator: `^[A-Za-z0-9:_.@+-]+$`}
	for _, v := range []struct{ verb, doc string }{
		{"start", "Starts a service; returns 0, or another number on failure."},
		{"stop", "Stops a service; returns 0, or another number on failure."},
		{"restart", "Stops and starts a service; returns 0, or another number on failure."},
		{"reload", "Reloads a service; returns 0, or another number on failure."},
		{"status", "Returns 0 for a running service, 1 for a failed one, and 3 for a stopped one."},
	} {
		method := funcd.Method{
			Name: v.verb, Doc: v.doc, Effect: module.Change, Timeout: 3*time.Minute + 10*time.Second, Args: []funcd.Arg{name}, // as the machine's own
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				return m.act(ctx, env, strings.TrimSpace(funcd.Args(args).Text(0, "")), v.verb)
			},
		}
		if v.verb == "status" {
			method.Effect = module.Read
		}
		out.Methods = append(out.Methods, method)
	}
	list := func(fn func(context.Context, *funcd.Env) ([]any, error)) func(context.Context, *funcd.Env, []any) (any, error) {
		return func(ctx context.Context, env *funcd.Env, _ []any) (any, error) { return fn(ctx, env) }
	}
	out.Methods = append(out.Methods, funcd.Method{
		Name: "get_enabled", Effect: module.Read, Run: list(m.enabled),
		Doc: "Lists [name, [\"0:off\", …, \"6:off\"]]. Levels 2 to 5 are on for a unit of systemd that is enabled; " +
			"one that can be neither enabled nor disabled is omitted.",
	}, funcd.Method{
		Name: "get_running",
		Doc: "Lists each service as [name, state, the state as the system names it]. The state is running, " +
			"stopped, or dead for a failed service.",
		Effect: module.Read, Run: list(m.running),
	}, funcd.Method{
		Name: "inventory", Doc: "Returns the results of get_running and get_enabled as {running, enabled}.",
		Effect: module.Read,
		Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
			running, enabled, err := m.both(ctx, env)
			return map[string]any{"running": running, "enabled": enabled}, err
		},
	}, funcd.Method{
		Name: "grep", Doc: "Searches the service names of get_running and get_enabled for a word.",
		Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}},
		Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
			running, enabled, err := m.both(ctx, env)
			word := strings.ToLower(strings.TrimSpace(funcd.Args(args).Text(0, "")))
			named := func(all []any) (hits []any) {
				for _, s := range all {
					if strings.Contains(strings.ToLower(fmt.Sprint(s.([]any)[0])), word) {
						hits = append(hits, s)
					}
				}
				return hits
			}
			return grepped("", "service", map[string][]any{"get_running": named(running), "get_enabled": named(enabled)}), err
		},
	})
	return out
}

func (m machine) both(ctx context.Context, env *funcd.Env) (running, enabled []any, err error) {
	if running, err = m.running(ctx, env); err == nil {
		enabled, err = m.enabled(ctx, env)
	}
	return running, enabled, err
}

// systemd reports whether systemd runs.
func (m machine) systemd() bool {
	_, err := os.Stat(m.booted)
	return err == nil
}

// unit is an entry in the answers of service.list and service.status.
type unit struct{ Name, Description, Active, Sub, Enabled string }

// state returns the word and the exit status that an init script would have for a unit's state.
func (u unit) state() (word string, status int) {
	switch u.Active {
	case "active", "reloading":
		return "running", 0
	case "failed":
		return "dead", 1
	}
	return "stopped", 3
}

func units(ctx context.Context, env *funcd.Env) ([]unit, error) {
	var found struct{ Units []unit }
	err := env.Call(ctx, "service.list", map[string]any{"files": true}, &found)
	return found.Units, err
}

// act applies verb to a service, and returns the exit status that its init script would have.
func (m machine) act(ctx context.Context, env *funcd.Env, name, verb string) (any, error) {
	if !m.systemd() {
		_, status, err := m.script(ctx, env, name, verb)
		return status, err
	}
	var now unit
	args := map[string]any{"name": name}
	if verb == "stop" {
		args["triggers"] = true // Func ran service(8), which on Debian stops a service's sockets too.
	}
	err := env.Call(ctx, "service."+verb, args, &now)
	if err == nil {
		_, status := now.state()
		if verb != "status" {
			status = 0
		}
		return status, nil
	}
	known := err
	if verb != "status" {
		known = env.Call(ctx, "service.status", map[string]any{"name": name}, nil)
	}
	if known != nil && ctx.Err() == nil {
		if _, broken := units(ctx, env); broken == nil { // systemd answers, and does not know it
			return nil, funcd.Raise("Service not installed: %s", name)
		}
		return nil, err
	}
	return failureValue(env, err, 1)
}

func (m machine) running(ctx context.Context, env *funcd.Env) ([]any, error) {
	if !m.systemd() {
		return m.scriptsRunning(ctx, env)
	}
	all, err := units(ctx, env)
	out := []any{}
	for _, u := range all {
		name := strings.TrimSuffix(u.Name, ".service")
		if strings.HasSuffix(name, "@") || u.Enabled == "alias" { // templates and aliases
			continue
		}
		if u.Active == "" {
			u.Active, u.Sub = "inactive", "dead"
		}
		word, _ := u.state()
		out = append(out, []any{name, word, xmlrpc.Text(fmt.Sprintf("%s is %s (%s)", name, u.Active, u.Sub))})
	}
	return out, err
}

func (m machine) enabled(ctx context.Context, env *funcd.Env) ([]any, error) {
	if !m.systemd() {
		return m.scriptsEnabled()
	}
	all, err := units(ctx, env)
	out := []any{}
	for _, u := range all {
		name := strings.TrimSuffix(u.Name, ".service")
		switch u.Enabled {
		case "enabled", "enabled-runtime":
			out = append(out, []any{name, levels(func(n int) bool { return n >= 2 && n <= 5 })})
		case "disabled", "masked", "masked-runtime", "indirect":
			out = append(out, []any{name, levels(func(int) bool { return false })})
		case "generated": // from an init script
			out = append(out, []any{name, m.linked(name)})
		}
	}
	return out, err
}

// levels formats a service's runlevels as chkconfig does.
func levels(on func(n int) bool) []any {
	out := make([]any, 7)
	for n := range out {
		out[n] = fmt.Sprintf("%d:off", n)
		if on(n) {
			out[n] = fmt.Sprintf("%d:on", n)
		}
	}
	return out
}
