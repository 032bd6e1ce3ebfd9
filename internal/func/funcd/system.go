package funcd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/func/xmlrpc"
	"dominion/internal/text/nameset"
	"dominion/module"
)

// find resolves a wire name. It tries the server's own methods, the modules with Func's shapes, the
// minion's table, and last the methods that every module has.
func (c *catalogue) find(name string) (found, error) {
	if m, ok := c.system[name]; ok {
		return found{m, true, name == "system.multicall"}, nil
	}
	mod, base, ok := split(name)
	if !ok {
		return found{}, &Exception{typeNoModule, ""}
	}
	shape := c.shape(mod)
	if shape != nil {
		for i := range shape.Methods {
			if m := &shape.Methods[i]; m.Name == base {
				own := mod == "jobs" // queries about calls that are already in the log
				return found{m, own, own}, nil
			}
		}
	}
	if m := c.twin(name); m != nil {
		return found{Method: m}, nil
	}
	if m, ok := c.ownByFuncName(mod, base); ok {
		return found{Method: native(m)}, nil
	}
	if !c.has(mod) {
		return found{}, &Exception{typeNoModule, ""}
	}
	if m := c.common(mod, base); m != nil {
		return found{m, true, false}, nil
	}
	return found{}, &Exception{typeNoMethod, ""}
}

// has reports whether there is a module of this name.
func (c *catalogue) has(mod string) bool {
	return c.shape(mod) != nil || slices.ContainsFunc(c.schemas(), func(d module.Schema) bool { return strings.HasPrefix(funcName(d), mod+".") })
}

// shape returns the module with Func's shape of this name, or nil if it is unavailable.
func (c *catalogue) shape(mod string) *Module {
	m := c.shapes[mod]
	if m == nil || m.Missing != nil && m.Missing() != "" {
		return nil
	}
	return m
}

// methods returns every module's methods by name, without commonNames.
func (c *catalogue) methods() map[string]map[string]*Method {
	out := make(map[string]map[string]*Method)
	add := func(mod, name string, m *Method) {
		if out[mod] == nil {
			out[mod] = make(map[string]*Method)
		}
		if out[mod][name] == nil {
			out[mod][name] = m
		}
	}
	for name := range c.shapes {
		shape := c.shape(name)
		if shape == nil {
			continue
		}
		out[name] = make(map[string]*Method)
		for i := range shape.Methods {
			add(name, shape.Methods[i].Name, &shape.Methods[i])
		}
	}
	for _, schema := range c.schemas() {
		if m, ok := c.own(schema.Name); ok {
			mod, name, _ := split(funcName(schema))
			if twinName(schema) != "" {
				delete(out[mod], name) // it takes the place of the plain method
			}
			add(mod, name, native(m))
		}
	}
	return out
}

// commonNames are the methods that every module has.
var commonNames = []string{
	"config_items", "get_method_args", "grep", "list_methods", "module_api_version", "module_description", "module_version", "save_config",
}

// common returns one of commonNames for a module, or nil for any other name.
func (c *catalogue) common(mod, name string) *Method {
	if !slices.Contains(commonNames, name) {
		return nil
	}
	m := &Method{Name: name}
	if name == "grep" {
		m.Args = []Arg{{Name: "word"}}
	}
	m.Run = func(context.Context, *Env, []any) (any, error) {
		switch name {
		case "config_items":
			return []any{}, nil
		case "save_config":
			return true, nil
		case "grep":
			return map[string]any{}, nil
		case "get_method_args":
			return c.methodArgs(mod), nil
		case "list_methods":
			return listOf(slices.Concat(slices.Collect(maps.Keys(c.methods()[mod])), commonNames)), nil
		}
		return c.about(mod, name), nil
	}
	return m
}

// about returns a module's version, API version or description.
func (c *catalogue) about(mod, what string) string {
	version, api, doc := c.version, defaultVersion, ""
	if shape := c.shape(mod); shape != nil {
		version, api, doc = shape.Version, shape.APIVersion, shape.Doc
	} else {
		for _, d := range c.schemas() {
			if strings.HasPrefix(d.Name, mod+".") {
				doc = d.ModuleDoc
			}
		}
	}
	text, other := doc, defaultDescription
	switch what {
	case "module_version":
		text, other = version, defaultVersion
	case "module_api_version":
		text, other = api, defaultVersion
	}
	if text == "" {
		return other
	}
	return text
}

// methodArgs is get_method_args, which describes each method's arguments.
func (c *catalogue) methodArgs(mod string) any {
	out := map[string]any{}
	for name, m := range c.methods()[mod] {
		args := map[string]any{}
		for i, a := range m.Args {
			if a.Type == "" {
				args = nil
				break
			}
			args[a.Name] = a.spec(i)
		}
		if args != nil {
			out[name] = map[string]any{"args": args, "description": m.Doc}
		}
	}
	return out
}

// spec describes an argument with the keys that Func allows for its type.
func (a Arg) spec(order int) map[string]any {
	out := map[string]any{"type": a.Type, "order": order, "optional": a.Optional}
	set := func(key string, v any) {
		if v != nil {
			out[key] = v
		}
	}
	if a.Doc != "" {
		out["description"] = a.Doc
	}
	set("default", a.Default)
	switch a.Type {
	case "int", "float":
		set("min", a.Min)
		set("max", a.Max)
	case "string":
		if len(a.Options) > 0 {
			out["options"] = listOf(slices.Clone(a.Options))
			break
		}
		set("min_length", a.Min)
		set("max_length", a.Max)
	}
	if a.Validator != "" && len(a.Options) == 0 && slices.Contains([]string{"string", "hash", "list", "list*"}, a.Type) {
		out["validator"] = a.Validator
	}
	return out
}

// systemMethods returns the pseudo-module system, and the methods that Python's proxies probe for.
func (c *catalogue) systemMethods() map[string]*Method {
	all := func(context.Context, *Env, []any) (any, error) { return listOf(c.allNames()), nil }
	mods := func(context.Context, *Env, []any) (any, error) {
		return listOf(slices.Collect(maps.Keys(c.methods()))), nil
	}
	name := []Arg{{Name: "name", Type: "string", Doc: "full name of a method"}}
	return map[string]*Method{
		"system.listMethods":     {Name: "listMethods", Doc: "Names of all methods.", Run: all},
		"system.list_methods":    {Name: "list_methods", Doc: "Names of all methods.", Run: all},
		"system.listModules":     {Name: "listModules", Doc: "Names of all modules.", Run: mods},
		"system.list_modules":    {Name: "list_modules", Doc: "Names of all modules.", Run: mods},
		"system.inventory":       {Name: "inventory", Doc: "Methods by module.", Run: c.inventory},
		"system.grep":            {Name: "grep", Doc: "Names of the modules and methods that contain a word.", Args: []Arg{{Name: "word", Type: "string"}}, Run: c.grep},
		"system.methodHelp":      {Name: "methodHelp", Doc: "Description of a method.", Args: name, Run: c.methodHelp},
		"system.methodSignature": {Name: "methodSignature", Doc: "Types of a method's result and arguments.", Args: name, Run: c.methodSignature},
		"trait_names":            {Name: "trait_names", Doc: "Names of all methods.", Run: all},
		"_getAttributeNames":     {Name: "_getAttributeNames", Doc: "Names of all methods.", Run: all},
	}
}

func (c *catalogue) allNames() []string {
	var names []string
	for name := range c.system {
		if strings.HasPrefix(name, "system.") {
			names = append(names, name)
		}
	}
	for mod, methods := range c.methods() {
		for name := range methods {
			names = append(names, mod+"."+name)
		}
		for _, name := range commonNames {
			names = append(names, mod+"."+name)
		}
	}
	return names
}

func (c *catalogue) inventory(context.Context, *Env, []any) (any, error) {
	out := map[string]any{}
	for mod, methods := range c.methods() {
		out[mod] = listOf(slices.Concat(slices.Collect(maps.Keys(methods)), commonNames))
	}
	return out, nil
}

func (c *catalogue) grep(_ context.Context, _ *Env, args []any) (any, error) {
	word := strings.ToLower(strings.TrimSpace(text(args[0])))
	out := map[string]any{}
	for key, names := range map[string][]string{"system.list_modules": slices.Collect(maps.Keys(c.methods())), "system.list_methods": c.allNames()} {
		names = slices.DeleteFunc(names, func(n string) bool { return !strings.Contains(strings.ToLower(n), word) })
		if len(names) > 0 {
			out[key] = listOf(names)
		}
	}
	return out, nil
}

func (c *catalogue) methodHelp(_ context.Context, _ *Env, args []any) (any, error) {
	m, err := c.find(text(args[0]))
	if err != nil {
		return nil, err
	}
	return m.Doc, nil
}

// methodSignature returns one signature with an untyped result. By convention it returns "undef" if an
// argument's type is unknown.
func (c *catalogue) methodSignature(_ context.Context, _ *Env, args []any) (any, error) {
	m, err := c.find(text(args[0]))
	if err != nil {
		return nil, err
	}
	types := map[string]string{"int": "int", "float": "double", "string": "string", "boolean": "boolean", "hash": "struct", "list": "array"}
	sig := []any{"undef"}
	for _, a := range m.Args {
		t := types[a.Type]
		if t == "" {
			return "undef", nil
		}
		sig = append(sig, t)
	}
	return []any{sig}, nil
}

// multicall runs calls in sequence. Each is authorised and recorded separately.
func (s *Server) multicall(_ context.Context, env *Env, args []any) (any, error) {
	calls, ok := args[0].([]any)
	if !ok || len(calls) > maxParts {
		return nil, call.Errorf(call.Invalid, "multicall expects a list of at most %d calls", maxParts)
	}
	out, size := []any{}, 0
	for _, c := range calls {
		if size > xmlrpc.MaxDocument/2 {
			out = append(out, faulty("not run, because the results of the earlier calls are too large; send this "+
				"call again"))
			continue
		}
		m, _ := c.(map[string]any)
		name, ok := m["methodName"].(string)
		params, also := m["params"].([]any)
		if !ok || !also || strings.TrimPrefix(name, "async.") == "system.multicall" {
			out = append(out, faulty("each call must be {methodName, params}, and multicalls cannot be nested"))
			continue
		}
		r := s.dispatch(env.peer, name, params, env.size/int64(len(calls))) //nolint:contextcheck // each part has its own time, as a call by itself
		if r.fault != nil {
			out = append(out, faulty(r.fault.Text))
			continue
		}
		size += len(r.doc)
		out = append(out, []any{r.value})
	}
	return out, nil
}

func faulty(text string) map[string]any { return map[string]any{"faultCode": 1, "faultString": text} }

// listOf returns names as an xmlrpc list, sorted and without duplicates.
func listOf(names []string) []any {
	names = nameset.Sort(names)
	out := make([]any, len(names))
	for i, n := range names {
		out[i] = n
	}
	return out
}
