package modules

import (
	"context"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

func nagiosCheck() funcd.Module {
	return funcd.Module{
		Name: "nagios_check", Version: "0.0.2", APIVersion: "0.0.1", Doc: "Runs Nagios checks.",
		Methods: []funcd.Method{{
			Name: "run", Doc: "Runs a plugin by its name, and returns [exit status, stdout, stderr].", Effect: module.Change,
			Args: []funcd.Arg{{Name: "check_command", Type: "string", Doc: "the plugin's name and its arguments, separated by spaces; quotes have no meaning"}},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				words := strings.Fields(funcd.Args(args).Text(0, ""))
				if len(words) == 0 {
					return nil, funcd.Raise("a plugin name is required, such as check_load")
				}
				var out struct {
					Exit           int `json:"exit"`
					Stdout, Stderr module.Bytes
				}
				if err := env.Call(ctx, "check.run", map[string]any{"plugin": words[0], "args": words[1:]}, &out); err != nil {
					return nil, err
				}
				return []any{out.Exit, xmlrpc.Text(string(out.Stdout)), xmlrpc.Text(string(out.Stderr))}, nil
			},
		}},
	}
}
