package module

import (
	"context"
	"testing"
)

func TestTablesShareASchemaOnlyWithinOneModule(t *testing.T) {
	run := func(context.Context, *Env, struct{}) (struct{}, error) { return struct{}{}, nil }
	methods := []Method{Func("get", "Gets.", Read, run, MethodOptions{})}
	compileIn := func(name, doc string) *compiled {
		table, err := NewTable([]Module{{Name: name, Doc: doc, Methods: methods}})
		if err != nil {
			t.Fatal(err)
		}
		m, _ := table.Lookup(name + ".get")
		if s := m.Schema(); s.Name != name+".get" || s.ModuleDoc != doc {
			t.Errorf("in module %s (%s) the schema is %+v", name, doc, s)
		}
		return m.compiled
	}

	if first := compileIn("a", "One."); compileIn("a", "One.") != first {
		t.Error("the second table has compiled the method again")
	}
	compileIn("b", "One.")
	compileIn("b", "Two.")
}
