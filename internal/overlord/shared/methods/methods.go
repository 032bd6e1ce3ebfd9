package methods

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/private"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
	"dominion/module"
)

// Method is a method that an order may name: a built-in one, or a site method that machines offer.
type Method struct {
	builtin module.Method
	site    *siteMethod // nil: built in
}

// Lookup finds a method by its full name. Built-in methods take precedence.
func (c *Catalogue) Lookup(name string) (Method, bool) {
	if m, ok := c.Table.Lookup(name); ok {
		return Method{builtin: m}, true
	}
	s := c.offered().methods[name]
	return Method{site: s}, s != nil
}

// Schemas returns the built-in methods and those that machines offer.
func (c *Catalogue) Schemas() []module.Schema {
	all := c.Table.Schemas()
	for _, s := range c.offered().methods {
		all = append(all, s.schema())
	}
	return all
}

// Effect returns the gravest effect of any version of the method.
func (m Method) Effect() module.Effect {
	if m.site == nil {
		return m.builtin.Effect()
	}
	return m.site.schema().Effect
}

// Validate accepts arguments that fit any version. Each machine checks them again against its own.
func (m Method) Validate(args []byte) error {
	if m.site == nil {
		return m.builtin.Validate(args)
	}
	var first error
	for _, v := range m.site.versions {
		err := v.schema.Validate(args)
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// schema returns the schema to show: the most common version, with the gravest effect and the longest
// timeout of all versions.
func (s *siteMethod) schema() module.Schema {
	out := s.versions[0].schema
	longest, _ := time.ParseDuration(out.Timeout) // an invalid timeout counts as none
	for _, v := range s.versions[1:] {
		out.Effect = module.Graver(out.Effect, v.schema.Effect)
		d, _ := time.ParseDuration(v.schema.Timeout)
		if longest != 0 && (d == 0 || d > longest) {
			longest, out.Timeout = d, v.schema.Timeout
		}
	}
	return out
}

// Modules describes the module or method of that name, or all of them if name is empty.
func (c *Catalogue) Modules(name string) (*apipb.ModulesResponse, error) {
	wanted := func(method string) bool {
		return name == "" || method == name || strings.HasPrefix(method, name+".")
	}
	var schemas []module.Schema
	if m, ok := c.Table.Lookup(name); ok { // Every order asks for one method, and Schemas clones them all.
		schemas = append(schemas, m.Schema())
	} else {
		schemas = slices.DeleteFunc(c.Table.Schemas(), func(s module.Schema) bool { return !wanted(s.Name) })
	}
	out := &apipb.ModulesResponse{}
	now := c.offered()
	all := now.methods
	for _, n := range slices.Sorted(maps.Keys(all)) {
		if !wanted(n) {
			continue
		}
		schemas = append(schemas, all[n].schema())
		for _, v := range all[n].versions {
			out.Offered = append(out.Offered, &apipb.OfferedMethod{Schema: []byte(v.text), Names: v.names, Count: uint64(v.machines)})
		}
	}
	for _, d := range now.disabled {
		if name == "" || d.Name == name {
			out.Disabled = append(out.Disabled, &apipb.DisabledModule{Name: d.Name, Reason: d.Reason, Names: d.names, Count: uint64(d.machines)})
		}
	}
	if len(schemas)+len(out.Disabled) == 0 {
		return nil, call.Errorf(call.NotFound, "module or method %q not found; list them with: dominion modules", name)
	}
	if schemas == nil {
		schemas = []module.Schema{}
	}
	var err error
	out.Modules, err = json.Marshal(schemas)
	return out, err
}

// NewPlan builds the plan of a job, whether it is fresh, resumed or delegated. It is job.NewPlan with the traits of
// the method. A method that no machine offers at present counts as one that changes things.
func (c *Catalogue) NewPlan(req job.Request) (*job.Plan, error) {
	p, err := job.NewPlan(req)
	if err != nil {
		return nil, err
	}
	if p.Order.Method == steps.Method { // Every agent that runs steps masks their errors itself.
		list, err := steps.Parse(p.Args)
		if err != nil {
			return nil, private.Error(p.Salt, err)
		}
		p.Steps = steps.NewPlan(list, c.Versions)
		p.Restarts = p.Steps.Restarts
		p.FindSettings()
		return p, nil
	}
	p.FindSettings()
	p.MaskError = c.errorMaskOf(p)
	if m, ok := c.Lookup(p.Order.Method); ok {
		p.Read = m.Effect() == module.Read
		p.Restarts = m.builtin.Resumes()
	}
	return p, nil
}

// LineOf returns the readable line of an order. It masks a field that is secret in any version.
func (c *Catalogue) LineOf(p *job.Plan) string {
	if p.Steps != nil {
		return p.Steps.Line(p.Salt)
	}
	if m, ok := c.Table.Lookup(p.Order.Method); ok {
		return m.Line(p.Salt, p.Args)
	}
	return c.maskingSchema(p.Order.Method).Line(p.Salt, p.Args)
}

// errorMaskOf returns the function that masks the errors of an order. It reads the arguments at the first error.
func (c *Catalogue) errorMaskOf(p *job.Plan) func(string) string {
	mask := sync.OnceValue(func() func(string) string {
		if m, ok := c.Table.Lookup(p.Order.Method); ok {
			return m.ErrorMask(p.Args)
		}
		return c.maskingSchema(p.Order.Method).ErrorMask(p.Args)
	})
	return func(detail string) string { return mask()(detail) }
}

// Versions returns the schemas of a method, or none. It is a steps.Catalogue.
func (c *Catalogue) Versions(method string) (versions []module.Schema) {
	switch m, known := c.Lookup(method); {
	case m.site != nil:
		for _, v := range m.site.versions {
			versions = append(versions, v.schema)
		}
	case known:
		versions = append(versions, m.builtin.Schema())
	}
	return versions
}

func (c *Catalogue) maskingSchema(method string) module.Schema {
	return steps.MaskingSchema(method, c.Versions(method))
}
