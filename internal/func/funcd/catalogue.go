package funcd

import (
	"fmt"
	"slices"
	"strings"

	"dominion/module"
)

// orderModule is the module through which orders reach the methods with Func's shapes. The Func face hides
// it, because there they have their own names.
const orderModule = "func"

// catalogue holds everything callable under Func's names: the modules with Func's shapes, and the
// machine's other methods.
type catalogue struct {
	version string // of the agent
	shapes  map[string]*Module
	system  map[string]*Method
	table   func() *module.Table // returns the current table
}

// newCatalogue fails if two modules have the same name.
func newCatalogue(modules []Module, table func() *module.Table, version string) (*catalogue, error) {
	c := &catalogue{version: version, shapes: make(map[string]*Module), table: table}
	for _, m := range modules {
		if c.shapes[m.Name] != nil {
			return nil, fmt.Errorf("module %s appears twice", m.Name)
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
