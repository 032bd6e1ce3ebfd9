package modules

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/module"
)

// factModule lists the facts that can guard a call.
func factModule() funcd.Module {
	name := []funcd.Arg{{Name: "name", Type: "string"}}
	about := func(show func(funcd.Fact) any) func(context.Context, *funcd.Env, []any) (any, error) {
		return func(_ context.Context, env *funcd.Env, args []any) (any, error) {
			word := funcd.Args(args).Text(0, "")
			for _, f := range env.Facts() {
				if word != "" && (f.Name == word || f.Tag == word) {
					return show(f), nil
				}
			}
			return map[string]any{}, nil
		}
	}
	return funcd.Module{
		Name: "fact", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows the facts of the machine.",
		Methods: []funcd.Method{
			{Name: "list_fact_modules", Doc: "Lists the modules that provide facts.", Effect: module.Read, Run: func(_ context.Context, env *funcd.Env, _ []any) (any, error) {
				var names []string
				for _, f := range env.Facts() {
					mod, _, _ := strings.Cut(f.Name, ".")
					names = append(names, mod)
				}
				slices.Sort(names)
				return plainList(slices.Compact(names)), nil
			}},
			{
				Name: "list_fact_methods", Doc: "Lists the facts and their aliases.", Effect: module.Read,
				Args: []funcd.Arg{{Name: "abort_on_conflict", Type: "boolean", Optional: true, Default: false, Doc: "ignored: no two facts have the same name"}},
				Run:  func(_ context.Context, env *funcd.Env, _ []any) (any, error) { return plainList(factNames(env)), nil },
			},
			{Name: "show_fact_module", Doc: "Describes a module that provides facts.", Effect: module.Read, Args: name, Run: func(_ context.Context, env *funcd.Env, args []any) (any, error) {
				word := funcd.Args(args).Text(0, "")
				if !slices.ContainsFunc(env.Facts(), func(f funcd.Fact) bool { return strings.HasPrefix(f.Name, word+".") }) {
					return map[string]any{}, nil
				}
				return map[string]any{"name": word, "description": "Facts of the machine.", "version": "0.0.1"}, nil
			}},
			{Name: "show_fact_method", Doc: "Returns the names of a fact.", Effect: module.Read, Args: name, Run: about(func(f funcd.Fact) any {
				return map[string]any{"name": f.Name, "tag": f.Tag}
			})},
			{Name: "call_fact", Doc: "Returns the value of a fact.", Effect: module.Read, Args: name, Run: about(funcd.Fact.Wire)},
			{Name: "grep", Doc: "Lists the facts that contain a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}}, Run: func(_ context.Context, env *funcd.Env, args []any) (any, error) {
				return grepped(funcd.Args(args).Text(0, ""), "fact", map[string][]any{"list_fact_methods": plainList(factNames(env))}), nil
			}},
		},
	}
}

func factNames(env *funcd.Env) []string {
	var names []string
	for _, f := range env.Facts() {
		names = append(names, f.Name)
		if f.Tag != "" {
			names = append(names, f.Tag)
		}
	}
	slices.Sort(names)
	return names
}
