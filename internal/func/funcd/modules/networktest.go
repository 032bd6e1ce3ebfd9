package modules

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/internal/func/funcd"
	"dominion/module"
)

func networktest() funcd.Module {
	m := funcd.Module{Name: "networktest", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Tests the network with the machine's programs."}
	for _, name := range []string{"ping", "netstat", "traceroute", "dig"} {
		doc, as := "Runs "+name+" as the user nobody, and returns the lines that it writes.", nobody(65534)
		if name == "netstat" { // its -p needs root
			doc, as = "Runs netstat, and returns the lines that it writes.", nil
		}
		m.Methods = append(m.Methods, funcd.Method{
			Name: name, Doc: doc, Effect: module.Read, Timeout: 10 * time.Minute,
			Args: []funcd.Arg{{Name: "args", Type: "list*", Doc: "its arguments"}},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				words := funcd.Args(args).Rest(0)
				if name == "ping" && !slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "-c") }) {
					return nil, funcd.Raise("You must define a count with -c!")
				}
				return written(ctx, env, as, name, words...)
			},
		})
	}
	m.Methods = append(m.Methods, funcd.Method{
		Name: "isportopen", Doc: "Tries to reach a port for 3 s; returns [0, text] or [1, [text, reason]].", Effect: module.Read,
		Args: []funcd.Arg{{Name: "host", Type: "string"}, {Name: "port", Type: "int", Min: 1, Max: 65535}}, Run: isPortOpen,
	}, funcd.Method{
		Name: "grep", Doc: "Searches the output of netstat for a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}},
		Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
			list, err := written(ctx, env, nil, "netstat")
			return grepped(funcd.Args(args).Text(0, ""), "networktest", map[string][]any{"netstat": list}), err
		},
	})
	return m
}

// written returns a program's output lines, whatever its exit status.
func written(ctx context.Context, env *funcd.Env, as *syscall.Credential, name string, args ...string) ([]any, error) {
	stdout, stderr, status, err := program(ctx, env, as, name, args...)
	if err != nil {
		return nil, err
	}
	if status != 0 {
		env.Tell("%s: exit %d: %s", name, status, strings.TrimSpace(stderr))
	}
	return lines(stdout), nil
}

func isPortOpen(ctx context.Context, env *funcd.Env, args []any) (any, error) {
	a := funcd.Args(args)
	port, err := a.Int(1, 0)
	if err != nil {
		return nil, err
	}
	var out struct {
		Reached bool
		Detail  string
	}
	if err := env.Call(ctx, "network.check", map[string]any{"host": a.Text(0, ""), "port": port, "seconds": 3}, &out); err != nil {
		return nil, err
	}
	to := fmt.Sprintf("connection to %s:%d ", a.Text(0, ""), port)
	if out.Reached {
		return []any{0, to + "succeeded"}, nil
	}
	return []any{1, []any{to + "failed", out.Detail}}, nil
}
