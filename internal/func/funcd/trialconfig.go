package funcd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"dominion/internal/func/xmlrpc"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// maxOption bounds a text among the options of the module test, in bytes.
const maxOption = 4 << 10

// testOptions are the options of the module test. They affect nothing but these answers, and last until the agent
// ends. So every method counts as one that only reads.
type testOptions struct {
	mu     sync.Mutex
	values map[string]any
}

func testConfigMethods() []Method {
	o := &testOptions{values: map[string]any{
		"example": "1", "string_option": "some string here", "int_option": 37, "bool_option": true, "float_option": 3.14159,
	}}
	key := Arg{Name: "key_name", Type: "string"}
	items := func(context.Context, *Env, []any) (any, error) { return o.items(), nil }
	return []Method{
		{Name: "configfoo", Doc: "Returns the options of this module.", Effect: module.Read, Run: items},
		{Name: "config_save", Doc: "Returns the options; nothing needs to be saved.", Effect: module.Read, Run: items},
		{Name: "config_get", Doc: "Returns one option.", Effect: module.Read, Args: []Arg{key}, Run: o.get},
		{
			Name: "config_set", Doc: "Sets an option until the agent stops, and returns all options.",
			Effect: module.Read,
			Args:   []Arg{key, {Name: "value"}}, Run: o.set,
		},
		{
			Name: "config_get_test", Doc: "Returns a fixed string.", Effect: module.Read,
			Run: func(context.Context, *Env, []any) (any, error) { return "this is a test. It is only a test", nil },
		},
	}
}

func (o *testOptions) items() []any {
	o.mu.Lock()
	defer o.mu.Unlock()
	var items []any
	for _, key := range slices.Sorted(maps.Keys(o.values)) {
		items = append(items, []any{key, o.values[key]})
	}
	return items
}

func (o *testOptions) get(_ context.Context, _ *Env, args []any) (any, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	value, ok := o.values[text(args[0])]
	if !ok {
		return nil, &Exception{"exceptions.AttributeError", fmt.Sprintf("unknown option %.60q", text(args[0]))}
	}
	return value, nil
}

// set converts the value to the type of the option.
func (o *testOptions) set(ctx context.Context, env *Env, args []any) (any, error) {
	value, err := o.get(ctx, env, args)
	a := Args(args)
	switch value.(type) {
	case nil:
	case int:
		value, err = a.Int(1, 0)
	case bool:
		value = a.Bool(1, false)
	case float64:
		if value, err = a.Float(1, 0); err == nil {
			_, err = toJSON(value) // an infinite one would spoil every later answer
		}
	default:
		value = xmlrpc.Text(truncate.Bytes(a.Text(1, ""), maxOption))
	}
	if n, ok := value.(int); ok && xmlrpc.Whole(int64(n)) != value {
		err = &Exception{typeOverflow, "int exceeds XML-RPC limits"}
	}
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	o.values[text(args[0])] = value
	o.mu.Unlock()
	return o.items(), nil
}
