package funcd

import (
	"fmt"
	"slices"
	"strings"

	"dominion/module"
)

// orderModule is the module by which orders reach the methods with Func's shapes. The
// face does not show it: they have their own names there.
const orderModule = "func"

// catalogue is what can be called under Func's names: modules with its shapes, and
// every other method of the machine's.
type catalogue struct {
	version string // of the agent
	shapes  map[string]*Module
	system  map[string]*Method
	table   func() *module.Table // as it is now
}

// newCatalogue makes one. The error names a module that is there twice.
func newCatalogue(modules []Module, table func() *module.Table, version string) (*catalogue, error) {
	c := &catalogue{version: version, shapes: make(map[string]*Module), table: table}
	for _, m := range modules {
		if c.shapes[m.Name] != nil {
			return nil, fmt.Errorf("module %s is there twice", m.Name)
		}
		c.shapes[m.Name] = &m
	}
	c.system = c.systemMethods()
	return c, nil
}

// own finds one of the machine's own methods.
func (c *catalogue) own(name string) (module.Method, bool) {
	if strings.HasPrefix(name, orderModule+".") {
		return module.Method{}, false
	}
	return c.table().Lookup(name)
}

// schemas describes the machine's own methods.
func (c *catalogue) schemas() []module.Schema {
	return slices.DeleteFunc(c.table().Schemas(), func(s module.Schema) bool { return strings.HasPrefix(s.Name, orderModule+".") })
}
