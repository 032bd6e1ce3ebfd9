package modules

import (
	"context"

	"dominion/internal/func/funcd"
	"dominion/module"
)

func getargs() funcd.Module {
	return funcd.Module{
		Name: "func_getargs", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Lists the arguments of methods.",
		Methods: []funcd.Method{{
			Name: "get", Doc: "Lists the arguments of a method.", Effect: module.Read,
			Args: []funcd.Arg{{Name: "modname", Type: "string"}, {Name: "methodname", Type: "string"}},
			Run: func(_ context.Context, env *funcd.Env, args []any) (any, error) {
				a := funcd.Args(args)
				names, err := env.Arguments(a.Text(0, "") + "." + a.Text(1, ""))
				out := []any{}
				for _, n := range names {
					out = append(out, n)
				}
				return out, err
			},
		}},
	}
}
