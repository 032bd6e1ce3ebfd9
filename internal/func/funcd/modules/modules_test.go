package modules_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"dominion/internal/func/funcd"
	"dominion/internal/func/funcd/modules"
	"dominion/internal/minion"
	"dominion/internal/modules/check"
	"dominion/internal/modules/track"
	"dominion/internal/trust/pki"
	"dominion/module"
)

// machine is the table of this machine's methods, those with Func's shapes included.
type machine struct {
	table   *module.Table
	plugins string // directory of Nagios plugins
}

func newMachine(t testing.TB) *machine {
	t.Helper()
	m := &machine{}
	old, err := funcd.Orders(modules.All(nil), func() *module.Table { return m.table }, m.facts)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	m.plugins = t.TempDir()
	if m.table, err = module.NewTable(slices.Concat(minion.Builtin, []module.Module{old, track.New(dir).Module(), check.Plugins{Dir: m.plugins, User: strconv.Itoa(os.Geteuid())}.Module()})); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *machine) facts() []funcd.Fact {
	return funcd.FactsOf(map[string]any{"os": "debian", "version": "13", "kernel": "6.1", "cpu": map[string]any{"count": 2.0}, "memory_gb": 24.0})
}

// call calls a method by its Func name, as an order does, and gives its answer as JSON
// has it: whole numbers and floats are json.Number, a float has a point.
func (m *machine) call(t testing.TB, name string, args ...any) (any, error) {
	t.Helper()
	method, ok := m.table.Lookup(funcd.OrderName(name))
	if !ok {
		t.Fatalf("there is no method %s", name)
	}
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		t.Fatal(err)
	}
	doc, err := json.Marshal(map[string]string{"args": string(list)})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := method.Run(t.Context(), &module.Env{Machine: "web1", Operator: "alice"}, doc)
	if err != nil {
		return nil, err
	}
	var out struct {
		Value any `json:"value"`
	}
	d := json.NewDecoder(bytes.NewReader(answer))
	d.UseNumber()
	if err := d.Decode(&out); err != nil {
		t.Fatal(err)
	}
	return out.Value, nil
}

// gives wants the answer that want is in JSON.
func (m *machine) gives(t testing.TB, want, name string, args ...any) {
	t.Helper()
	got, err := m.call(t, name, args...)
	if err != nil {
		t.Errorf("%s%v: %v", name, args, err)
		return
	}
	var w any
	d := json.NewDecoder(bytes.NewReader([]byte(want)))
	d.UseNumber()
	if err := d.Decode(&w); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, w) {
		b, _ := json.Marshal(got)
		t.Errorf("%s%v = %s; want %s", name, args, b, want)
	}
}

// fails wants an error with this text.
func (m *machine) fails(t testing.TB, want, name string, args ...any) {
	t.Helper()
	if got, err := m.call(t, name, args...); err == nil || err.Error() != want {
		t.Errorf("%s%v = %v, %v; want error %q", name, args, got, err, want)
	}
}

func TestTrial(t *testing.T) {
	m := newMachine(t)
	m.gives(t, `"12"`, "test.add", "1", "2")
	m.gives(t, `1`, "test.ping")
	m.gives(t, `[1, 1.0, true, null, {"a": ["é"]}]`, "test.echo", []any{1, json.RawMessage("1.0"), true, nil, map[string]any{"a": []string{"é"}}})
	m.fails(t, "failed: exceptions.Exception: khhhhhhaaaaaan!!!!!!", "test.explode")
	m.fails(t, "failed: exceptions.TypeError: add() takes 2 arguments (1 given)", "test.add", 1)
	m.gives(t, `["bigint", "add"]`, "test.echo", []string{"bigint", "add"})
}

func TestTrialOptionsKeepTheirTypes(t *testing.T) {
	m := newMachine(t)
	items := func(example string, number int) string {
		return fmt.Sprintf(`[["bool_option", true], ["example", %q], ["float_option", 3.14159], ["int_option", %d],
			["string_option", "some string here"]]`, example, number)
	}
	m.gives(t, items("1", 37), "test.configfoo")
	m.gives(t, items("5000", 37), "test.config_set", "example", 5000)
	m.gives(t, items("5000", 8), "test.config_set", "int_option", "8")
	m.fails(t, `failed: exceptions.ValueError: invalid literal for int(): "x"`, "test.config_set", "int_option", "x")
	m.fails(t, "failed: exceptions.OverflowError: int exceeds XML-RPC limits", "test.config_set", "int_option", 1<<40)
	m.fails(t, `failed: exceptions.AttributeError: unknown option "x"`, "test.config_set", "x", 1)
	m.gives(t, `8`, "test.config_get", "int_option")
	m.gives(t, items("5000", 8), "test.config_save")
	m.gives(t, `"this is a test. It is only a test"`, "test.config_get_test")
}

func TestCommand(t *testing.T) {
	m := newMachine(t)
	m.gives(t, `[3, "out\n", "err x\n"]`, "command.run", "echo out; echo err $A >&2; exit 3", map[string]string{"A": "x"})
	m.gives(t, `[0, {"base64": "/w=="}, ""]`, "command.run", `printf '\377'`)
	m.gives(t, `true`, "command.exists", "/bin/sh")
	m.gives(t, `false`, "command.exists", "sh")
}

func TestNagiosCheck(t *testing.T) {
	m := newMachine(t)
	plugin := "#!/bin/sh\necho \"LOAD WARNING - $*\"; echo oh >&2; exit 1\n"
	if err := os.WriteFile(filepath.Join(m.plugins, "check_load"), []byte(plugin), 0o755); err != nil {
		t.Fatal(err)
	}
	m.gives(t, `[1, "LOAD WARNING - -w 5;id\n", "oh\n"]`, "nagios_check.run", " check_load  -w 5;id")
	m.fails(t, "failed: func.minion.codes.FuncException: a plugin name is required, such as check_load",
		"nagios_check.run", "")
	if _, err := m.call(t, "nagios_check.run", "../../bin/sh -c id"); err == nil {
		t.Error("a path was taken for the name of a plugin")
	}
}
