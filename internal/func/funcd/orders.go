package funcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"dominion/call"
	"dominion/module"
)

// OrderName returns the method of orders for a Func name: "func.command_run" for command.run.
func OrderName(name string) string {
	return orderModule + "." + strings.ToLower(strings.ReplaceAll(name, ".", "_"))
}

// RunOrder runs a method with Func's shape, such as command.run, in a table that has the module of Orders. args is a
// list in JSON, and the answer is {"value": VALUE}.
func RunOrder(ctx context.Context, table *module.Table, env *module.Env, name, args string) ([]byte, error) {
	m, ok := table.Lookup(OrderName(name))
	if !ok {
		return nil, &Exception{typeNoMethod, name}
	}
	fields, err := json.Marshal(map[string]string{"args": args})
	if err != nil {
		return nil, err
	}
	return m.Run(ctx, env, fields)
}

// AboutName is the method of orders for the methods that every module has. Its arguments are the module's
// name, and then get_method_args, module_version and so on.
const AboutName = orderModule + ".about"

// Orders builds the module through which signed orders reach the methods with Func's shapes, so that the
// old command line gives the old answers. Each method is named by OrderName and takes its arguments as a
// JSON list. table and facts return the machine's current methods and facts at each call. Both may be nil
// if only the schemas are needed.
//
// Values are those of XML-RPC, in JSON: bytes are {"base64": "…"}, and a float has a decimal point. An
// *Exception becomes a failure with the text "TYPE: MESSAGE", plus whatever a wrapping error adds.
func Orders(modules []Module, table func() *module.Table, facts func() []Fact) (module.Module, error) {
	out := module.Module{
		Name: orderModule,
		Doc: "The methods of Func, with their old names and results, for Func's command line. Each method takes its " +
			"arguments as one JSON list. An argument that is marked ? is optional, and one that is marked … can be " +
			"repeated.",
	}
	c, err := newCatalogue(modules, table, "")
	if err != nil {
		return out, err
	}
	b := orderBridge{c, facts}
	for _, name := range slices.Sorted(maps.Keys(c.system)) {
		if strings.HasPrefix(name, "system.") && name == strings.ToLower(name) {
			m := *c.system[name]
			m.Effect = module.Read
			out.Methods = append(out.Methods, b.method(name, nil, &m))
		}
	}
	for _, m := range modules {
		for i := range m.Methods {
			out.Methods = append(out.Methods, b.method(m.Name+"."+m.Methods[i].Name, m.Missing, &m.Methods[i]))
		}
	}
	out.Methods = append(out.Methods, b.method("about", nil, &Method{
		Name: "about", Doc: "Answers the calls with which a Func module describes itself, such as list_methods.",
		Effect: module.Read,
		Args:   []Arg{{Name: "module"}, {Name: "what", Options: commonNames}, {Name: "word", Optional: true}},
		Run: func(ctx context.Context, env *Env, args []any) (any, error) {
			mod := text(args[0])
			if !c.has(mod) {
				return nil, &Exception{typeNoModule, ""}
			}
			m := c.common(mod, text(args[1]))
			if m == nil {
				return nil, &Exception{typeNoMethod, ""}
			}
			return m.Run(ctx, env, args[2:])
		},
	}))
	return out, nil
}

type orderBridge struct {
	*catalogue
	facts func() []Fact
}

// method wraps a method with Func's shape as a method of orders.
func (b orderBridge) method(name string, missing func() string, m *Method) module.Method {
	schema := module.Schema{
		Name: strings.TrimPrefix(OrderName(name), orderModule+"."), Doc: m.Doc, Effect: m.Effect, Timeout: m.timeout().String(),
		Fields: []module.Field{{Name: "args", Type: "string", Doc: "list in JSON: " + signature(m.Args), Secret: m.Secret}},
		Output: []module.Field{{Name: "value", Type: "any", Doc: "what " + name + " gave"}},
	}
	if len(m.Args) == 0 {
		schema.Fields[0].Doc = "an empty JSON list; the method has no arguments"
	}
	return module.Declared(schema, func(ctx context.Context, env *module.Env, raw []byte) ([]byte, error) {
		if missing != nil {
			if why := missing(); why != "" {
				return nil, call.Errorf(call.NotFound, "%s: %s", typeNoModule, why)
			}
		}
		value, err := b.run(ctx, env, m, raw)
		if _, ok := errors.AsType[*Exception](err); ok {
			return nil, call.Errorf(call.Failed, "%v", err)
		}
		if err != nil {
			return nil, err
		}
		plain, err := toJSON(value)
		if err != nil {
			return nil, fmt.Errorf("encode the result of %s: %w", name, err)
		}
		return json.Marshal(map[string]any{"value": markFloats(plain)})
	})
}

func (b orderBridge) run(ctx context.Context, env *module.Env, m *Method, raw []byte) (any, error) {
	var in struct {
		Args string `json:"args"`
	}
	if err := json.Unmarshal(raw, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	var args []any
	if in.Args != "" {
		v, err := decode([]byte(in.Args), func(s string) any { return s }) // a text stays apart from a Binary
		list, ok := v.([]any)
		if err != nil || !ok {
			return nil, call.Errorf(call.Invalid, "args is not a JSON list")
		}
		args = list
	}
	value, _, err := guarded(b.facts, args, func(args []any) (any, error) {
		if err := m.arity(args); err != nil {
			return nil, err
		}
		inner := *env
		inner.Keep = nil // after a restart, a note would reach the wrong method
		return m.Run(ctx, &Env{
			Machine: env.Machine, Version: env.Version, Caller: "operator/" + env.Operator, ID: env.Job, log: env.Log, book: b.catalogue, order: &inner, Facts: b.facts,
		}, args)
	})
	return value, err
}

// signature lists arguments for help texts: "command, env?, words…".
func signature(args []Arg) string {
	words := make([]string, len(args))
	for i, a := range args {
		words[i] = a.Name
		switch {
		case a.Type == "list*":
			words[i] += "…"
		case a.Optional:
			words[i] += "?"
		}
		if a.Doc != "" {
			words[i] += " (" + a.Doc + ")"
		}
	}
	return strings.Join(words, ", ")
}

// markFloats gives whole floats a decimal point, so that JSON tells them from integers.
func markFloats(v any) any {
	switch v := v.(type) {
	case float64:
		if v == math.Trunc(v) && math.Abs(v) < 1e15 {
			return json.RawMessage(fmt.Sprintf("%.1f", v))
		}
	case []any:
		for i := range v {
			v[i] = markFloats(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = markFloats(v[k])
		}
	}
	return v
}
