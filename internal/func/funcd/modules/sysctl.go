package modules

import (
	"context"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func sysctl() funcd.Module {
	name := funcd.Arg{Name: "name", Type: "string", Doc: "such as net.ipv4.ip_forward"}
	return funcd.Module{
		Name: "sysctl", Version: "0.0.1", APIVersion: "0.0.0", Doc: "Reads and sets kernel parameters.",
		Methods: []funcd.Method{
			{Name: "list", Doc: "Lists parameters: \"name = value\".", Effect: module.Read, Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
				return parameters(ctx, env, "sysctl.list", nil, true)
			}},
			{Name: "get", Doc: "Returns a list with the value, or with an empty string if there is none.", Effect: module.Read, Args: []funcd.Arg{name}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				out, err := parameters(ctx, env, "sysctl.get", map[string]any{"names": []string{funcd.Args(args).Text(0, "")}}, false)
				if err != nil {
					return failureValue(env, err, []any{""})
				}
				return out, nil
			}},
			{
				Name: "set", Doc: "Sets a parameter until the next boot; returns [\"name = value\"], or a list with an empty string.", Effect: module.Change,
				Args: []funcd.Arg{name, {Name: "value", Type: "string"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					a := funcd.Args(args)
					var now struct{ Name, Value string }
					if err := env.Call(ctx, "sysctl.set", map[string]any{"name": a.Text(0, ""), "value": a.Text(1, "")}, &now); err != nil {
						return failureValue(env, err, []any{""})
					}
					return []any{xmlrpc.Text(now.Name + " = " + now.Value)}, nil
				},
			},
			{
				Name: "grep", Doc: "Searches the list of kernel parameters for a word.",
				Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}},
				Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
					list, err := parameters(ctx, env, "sysctl.list", nil, true)
					return grepped(funcd.Args(args).Text(0, ""), "sysctl", map[string][]any{"list": list}), err
				},
			},
		},
	}
}

// parameters returns a line for each line of a value, as sysctl(8) prints them.
func parameters(ctx context.Context, env *funcd.Env, method string, fields map[string]any, named bool) ([]any, error) {
	var found struct {
		Parameters []struct{ Name, Value string }
		More       bool
	}
	if err := env.Call(ctx, method, fields, &found); err != nil {
		return nil, err
	}
	out := []any{}
	for _, p := range found.Parameters {
		for line := range strings.SplitSeq(p.Value, "\n") {
			if named {
				line = p.Name + " = " + line
			}
			out = append(out, xmlrpc.Text(line))
		}
	}
	if found.More {
		env.Tell("too many parameters for one response; the list is incomplete")
	}
	return out, nil
}
