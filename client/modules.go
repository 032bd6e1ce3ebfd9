package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Catalogue lists the methods of an overlord's machines.
type Catalogue struct {
	// Schemas of the methods, sorted by name. For a site method with several versions, it holds the most
	// common version, with the gravest effect and the longest timeout of any version.
	Schemas []module.Schema
	// Offered lists each version of each site method with its machines: by name, the most common first.
	Offered []OfferedMethod
	// Disabled lists the site modules that cannot be called, with the reasons.
	Disabled []DisabledModule
}

// OfferedMethod is one version of a site's method.
type OfferedMethod struct {
	Schema   module.Schema
	Names    string // folded; machines directly below the overlord
	Machines int    // count, including those below sub-overlords
}

// DisabledModule is a site module that machines have but cannot use.
type DisabledModule struct {
	Name     string `json:"name"` // of its file; "*": all of them
	Reason   string `json:"reason"`
	Names    string `json:"machines"` // folded
	Machines int    `json:"count"`
}

// Catalogue fetches the catalogue. name is a module, a module.method, or empty for all.
func (c *Conn) Catalogue(ctx context.Context, name string) (Catalogue, error) {
	resp, err := c.Fleet.Modules(ctx, &apipb.ModulesRequest{Name: name})
	if err != nil {
		return Catalogue{}, fmt.Errorf("get the list of modules: %w", err)
	}
	return c.readCatalogue(resp)
}

func catalogueOf(m *apipb.ModulesResponse) (out Catalogue, err error) {
	if out.Schemas, err = module.ParseSchemas(m.GetModules()); err != nil {
		return Catalogue{}, call.Errorf(call.Internal, "the overlord's list of modules cannot be read: %v", err)
	}
	slices.SortFunc(out.Schemas, func(a, b module.Schema) int { return cmp.Compare(a.Name, b.Name) })
	for _, o := range m.GetOffered() {
		one, err := module.ParseSchemas(slices.Concat([]byte("["), o.GetSchema(), []byte("]")))
		if err == nil && len(one) != 1 {
			err = fmt.Errorf("expected one description, got %d", len(one))
		}
		if err != nil {
			return Catalogue{}, call.Errorf(call.Internal, "a method in the overlord's list cannot be read: %v", err)
		}
		out.Offered = append(out.Offered, OfferedMethod{Schema: one[0], Names: o.GetNames(), Machines: int(min(o.GetCount(), 1<<31))})
	}
	for _, d := range m.GetDisabled() {
		out.Disabled = append(out.Disabled, DisabledModule{Name: d.GetName(), Reason: d.GetReason(), Names: d.GetNames(), Machines: int(min(d.GetCount(), 1<<31))})
	}
	return out, nil
}

// dropInvalidMethods leaves out and reports the methods with an invalid name. The connection cannot do that, because
// schemas are JSON.
func (c *Conn) dropInvalidMethods(all *Catalogue) {
	var invalid []string
	isInvalid := func(s module.Schema) bool {
		if call.CheckMethod(s.Name) == nil {
			return false
		}
		invalid = append(invalid, s.Name)
		return true
	}
	all.Schemas = slices.DeleteFunc(all.Schemas, isInvalid)
	all.Offered = slices.DeleteFunc(all.Offered, func(o OfferedMethod) bool { return isInvalid(o.Schema) })

	if len(invalid) > 0 {
		c.notify("left out the overlord's methods with an invalid name, such as %.60q", invalid[0])
	}
}

// Modules returns the schemas of Catalogue.
func (c *Conn) Modules(ctx context.Context, name string) ([]module.Schema, error) {
	cat, err := c.Catalogue(ctx, name)
	return cat.Schemas, err
}

// Schema returns the schema of "module.method" and caches it. If there is no such method, the error has
// the code NotFound and lists the module's methods.
func (c *Conn) Schema(ctx context.Context, method string) (module.Schema, error) {
	if err := call.CheckMethod(method); err != nil {
		return module.Schema{}, call.Errorf(call.Invalid, "%v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.learnt[method] {
		if err := c.loadSchemas(ctx, method[:strings.IndexByte(method, '.')]); err != nil {
			return module.Schema{}, err
		}
	}
	s, ok := c.schemas[method]
	if !ok {
		return module.Schema{}, call.Errorf(call.NotFound, "method %q not found; %s", method, c.hint(method))
	}
	return s, nil
}

// Schemas returns the schemas of all methods, sorted by name, and caches them.
func (c *Conn) Schemas(ctx context.Context) ([]module.Schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.loadSchemas(ctx, ""); err != nil {
		return nil, err
	}
	return slices.SortedFunc(maps.Values(c.schemas), func(a, b module.Schema) int { return cmp.Compare(a.Name, b.Name) }), nil
}

// SchemasOf is Schemas for some modules or methods. It fetches only those, and skips the ones that do not exist.
func (c *Conn) SchemasOf(ctx context.Context, names ...string) ([]module.Schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		if err := c.loadSchemas(ctx, name); err != nil {
			return nil, err
		}
	}

	var schemas []module.Schema
	for _, method := range slices.Sorted(maps.Keys(c.schemas)) {
		mod, _, _ := strings.Cut(method, ".")
		if slices.Contains(names, method) || slices.Contains(names, mod) {
			schemas = append(schemas, c.schemas[method])
		}
	}
	return schemas, nil
}

// loadSchemas fetches the schemas of a module or method once; an empty name means all. Parsing all of them would
// take half of a command's CPU time. The caller holds c.mu.
func (c *Conn) loadSchemas(ctx context.Context, name string) error {
	if c.learnt[""] || c.learnt[name] {
		return nil
	}
	all, err := c.Catalogue(ctx, name)
	if err != nil && (name == "" || call.CodeOf(err) != call.NotFound) {
		return err
	}
	c.remember(name, all)
	return nil
}

// remember caches the schemas of a module or a method. The caller holds c.mu.
func (c *Conn) remember(name string, all Catalogue) {
	if c.learnt == nil {
		c.learnt, c.schemas, c.versions = make(map[string]bool), make(map[string]module.Schema), make(map[string][]module.Schema)
	}
	c.learnt[name] = true
	for _, s := range all.Schemas {
		c.schemas[s.Name] = s
		delete(c.versions, s.Name)
	}
	for _, o := range all.Offered {
		c.versions[o.Schema.Name] = append(c.versions[o.Schema.Name], o.Schema)
	}
}

// Versions returns every version of a method that machines have, the most common first. A built-in method
// has only its schema. The errors are those of Schema.
func (c *Conn) Versions(ctx context.Context, method string) ([]module.Schema, error) {
	s, err := c.Schema(ctx, method)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := c.versions[method]; len(v) > 0 {
		return slices.Clone(v), nil
	}
	return []module.Schema{s}, nil
}

// ParseArgs converts command-line words to a method's arguments; see module.ParseArgsOf.
func (c *Conn) ParseArgs(ctx context.Context, method string, words []string) ([]byte, error) {
	versions, err := c.Versions(ctx, method)
	if err != nil {
		return nil, err
	}
	return module.ParseArgsOf(versions, words)
}

// Validate checks that args, a JSON object, fits at least one version of the method. Like Client.Call, it
// accepts values as people write them, such as "5min".
func (c *Conn) Validate(ctx context.Context, method string, args []byte) error {
	_, err := c.plainArgs(ctx, method, args)
	return err
}

// plainArgs validates args, and returns them in the form that machines read, with the defaults that a client signs.
func (c *Conn) plainArgs(ctx context.Context, method string, args []byte) ([]byte, error) {
	versions, err := c.Versions(ctx, method)
	if err != nil {
		return nil, err
	}
	if args, err = module.PlainArgs(versions, args); err != nil {
		return nil, err
	}
	return callargs.AddDefaults(method, args)
}

// hint suggests alternatives to a method that does not exist.
func (c *Conn) hint(method string) string {
	prefix := method[:strings.IndexByte(method, '.')+1]
	var near []string
	for name := range c.schemas {
		if strings.HasPrefix(name, prefix) {
			near = append(near, name)
		}
	}
	if len(near) == 0 {
		return "list them with: dominion modules"
	}
	slices.Sort(near)
	return "available: " + strings.Join(near, ", ")
}
