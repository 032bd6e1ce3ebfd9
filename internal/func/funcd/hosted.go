package funcd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dominion/internal/func/xmlrpc"
	"dominion/internal/modules/hosted"
	"dominion/module"
)

// funcName returns the name by which Func's callers know one of the machine's own methods.
func funcName(s module.Schema) string { return cmp.Or(s.FuncName, twinName(s), s.Name) }

// hostedNames returns the names that a method of a site's Func module may have in orders.
func hostedNames(mod, base string) []string {
	usual, other := hosted.ModuleNames(mod)
	return []string{usual + "." + hosted.Flatten(base), other + "." + hosted.Flatten(base)}
}

// ownByFuncName finds one of the machine's own methods by the name that Func's callers use.
func (c *catalogue) ownByFuncName(mod, base string) (module.Method, bool) {
	for _, name := range hostedNames(mod, base) {
		if m, ok := c.own(name); ok && m.Schema().FuncName == mod+"."+base {
			return m, true
		}
	}
	return c.own(mod + "." + base)
}

// runHosted returns the function that runs a method of a site's Func module for a caller of Func.
func runHosted(m module.Method, schema module.Schema) func(context.Context, *Env, []any) (any, error) {
	return func(ctx context.Context, env *Env, args []any) (any, error) {
		doc, err := hostedFields(schema, baseName(schema.FuncName), args)
		if err != nil {
			return nil, err
		}
		answer, err := env.run(ctx, m, doc)
		if err != nil {
			return nil, err
		}
		v, err := fromJSON(answer)
		return bareValue(v), err
	}
}

// bareValue returns what a method of a site's Func module returned. It leaves other answers alone.
func bareValue(answer any) any {
	m, _ := answer.(map[string]any)
	if v, ok := m[hosted.ResultKey]; ok && len(m) == 1 {
		return v
	}
	return answer
}

// hostedFields builds the JSON input of a method of a site's Func module. As in Func, arguments go by position and
// keep their types. The error is an *Exception.
func hostedFields(schema module.Schema, name string, args []any) ([]byte, error) {
	fields := slices.DeleteFunc(slices.Clone(schema.Fields), func(f module.Field) bool {
		return f.Type != "any" && f.Type != "[]any"
	})
	shape := Method{Name: name}
	for _, f := range fields {
		shape.Args = append(shape.Args, argOf(f))
	}
	if err := shape.arity(args); err != nil {
		return nil, err
	}
	values := make(map[string]any, len(args))
	for i, f := range fields[:min(len(fields), len(args))] {
		if f.Type == "[]any" {
			values[f.Name] = hostedValue(args[i:])
			break
		}
		values[f.Name] = hostedValue(args[i])
	}
	doc, err := json.Marshal(markFloats(values))
	if err != nil {
		return nil, &Exception{typeArguments, fmt.Sprintf("%s(): %v", name, err)}
	}
	return doc, nil
}

// hostedValue converts an xmlrpc value for encoding/json. Unlike toJSON, it keeps bytes apart from text.
func hostedValue(v any) any {
	return xmlrpc.MapLeaves(v, func(leaf any) any {
		if leaf == nil {
			return map[string]any{hosted.NilKey: true}
		}
		return markBinary(leaf)
	})
}
