package funcd

import (
	"context"
	"math"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/func/xmlrpc"
	"dominion/internal/sys/await"
	"dominion/module"
)

// Trial returns the modules for trying out Func's programs: test, echo and func_module.
func Trial() []Module {
	return []Module{testModule(), echoModule(), {
		Name: baseModule, Version: defaultVersion, APIVersion: defaultVersion, Doc: defaultDescription,
	}}
}

// baseModule has only the methods that every module has.
const baseModule = "func_module"

func testModule() Module {
	two := []Arg{{Name: "numb1"}, {Name: "numb2"}}
	return Module{
		Name: "test", Version: "11.11.11", APIVersion: "0.0.1", Doc: "Just a very simple example module",
		Methods: append([]Method{
			{
				Name: "add", Doc: "Adds numbers, or concatenates strings or lists.",
				Effect: module.Read, Args: two, Run: add,
			},
			{
				Name: "ping", Doc: "Returns 1.",
				Effect: module.Read, Run: func(context.Context, *Env, []any) (any, error) { return 1, nil },
			},
			{
				Name: "sleep", Doc: "Sleeps for the given number of seconds, and returns the time.",
				Effect: module.Read, Args: []Arg{{
					Name: "t", Type: "int",
					Min: 0, Max: 3600,
				}}, Timeout: time.Hour + time.Minute, Run: sleep,
			},
			{Name: "explode", Doc: "Raises an exception.", Effect: module.Read, Run: func(context.Context, *Env, []any) (any, error) {
				return nil, &Exception{typeException, "khhhhhhaaaaaan!!!!!!"}
			}},
			{
				Name: "explode_no_string", Doc: "Raises an exception without a message.",
				Effect: module.Read, Run: func(context.Context, *Env, []any) (any, error) {
					return nil, &Exception{typeException, ""}
				},
			},
			{Name: "echo", Doc: "Returns its argument.", Effect: module.Read, Args: []Arg{{Name: "data"}}, Run: same},
			{
				Name: "bigint", Doc: "Returns a number that is too large for Func's integers.",
				Effect: module.Read, Run: func(context.Context, *Env, []any) (any, error) { return 1 << 32, nil },
			},
		}, testConfigMethods()...),
	}
}

func same(_ context.Context, env *Env, args []any) (any, error) {
	if env.order != nil {
		return markBinary(args[0]), nil
	}
	return args[0], nil
}

// add is Python's + for XML-RPC values.
func add(_ context.Context, _ *Env, args []any) (any, error) {
	switch a := args[0].(type) {
	case string:
		if b, ok := args[1].(string); ok {
			return a + b, nil
		}
	case []any:
		if b, ok := args[1].([]any); ok {
			return append(append([]any{}, a...), b...), nil
		}
	case int:
		if b, ok := args[1].(int); ok {
			return a + b, nil
		}
	}
	a, okA := float(args[0])
	b, okB := float(args[1])
	if okA && okB {
		return a + b, nil
	}
	return nil, &Exception{typeArguments, "unsupported operand type(s) for +"}
}

func float(v any) (float64, bool) {
	switch v := v.(type) {
	case int:
		return float64(v), true
	case xmlrpc.Long:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}

// asFloat is Python's float(), which also parses strings.
func asFloat(v any) (float64, error) {
	if f, ok := float(v); ok {
		return f, nil
	}
	if s, ok := v.(string); ok {
		if f, err := strconv.ParseFloat(strings.TrimSpace(s), 64); err == nil {
			return f, nil
		}
	}
	if b, ok := v.(bool); ok {
		if b {
			return 1, nil
		}
		return 0, nil
	}
	return 0, &Exception{"exceptions.ValueError", "could not convert to a number"}
}

func sleep(ctx context.Context, env *Env, args []any) (any, error) {
	t, err := asFloat(args[0])
	if err != nil {
		return nil, err
	}
	if t = math.Trunc(t); !(t >= 0 && t <= 3600) {
		return nil, call.Errorf(call.Invalid, "sleep() accepts 0 to 3600 seconds")
	}
	if err := await.Sleep(ctx, time.Duration(t)*time.Second); err != nil {
		return nil, err
	}
	return float64(time.Now().UnixMicro()) / 1e6, nil
}

func echoModule() Module {
	run := func(kind string, fn func(context.Context, *Env, []any) (any, error)) Method {
		a := Arg{Name: "x", Type: kind, Doc: "any value"}
		name := "run_" + kind
		switch kind {
		case "list*":
			name = "run_list_star"
		case "options":
			a.Type, a.Options = "string", []string{"first_option", "second_option", "third_option"}
		}
		return Method{Name: name, Doc: "Returns its argument.", Effect: module.Read, Args: []Arg{a}, Run: fn}
	}
	return Module{
		Name: "echo", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Returns its arguments; for testing forms.",
		Methods: []Method{
			run("string", func(_ context.Context, _ *Env, args []any) (any, error) { return xmlrpc.Text(text(args[0])), nil }),
			run("int", func(_ context.Context, _ *Env, args []any) (any, error) {
				f, err := asFloat(args[0])
				if err != nil || math.Abs(f) > 1<<53 {
					return nil, &Exception{"exceptions.ValueError", "invalid literal for int()"}
				}
				return int(f), nil
			}),
			run("float", func(_ context.Context, _ *Env, args []any) (any, error) { return asFloat(args[0]) }),
			run("options", same), run("list", same), run("hash", same), run("boolean", same),
			run("list*", func(_ context.Context, _ *Env, args []any) (any, error) { return append([]any{}, args...), nil }),
			{
				Name: "run_str_log", Doc: "Runs for a minute, and reports its progress.",
				Effect: module.Read, Args: []Arg{{Name: "x", Type: "string"}},
				Timeout: 5 * time.Minute, Run: slowly,
			},
		},
	}
}

func slowly(ctx context.Context, env *Env, args []any) (any, error) {
	const steps = 50
	env.Log.Info("it begins")
	if err := await.Sleep(ctx, 10*time.Second); err != nil {
		return nil, err
	}
	for i := range steps {
		if err := await.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
		env.Log.Progress(i+1, steps)
	}
	return xmlrpc.Text(text(args[0])), nil
}

// jobsModule reports on background calls, each only to the identity that started it.
func (s *Server) jobsModule() Module {
	id := []Arg{{Name: "job_id", Type: "string", Doc: "the id that the background call returned"}}
	log := func(tell func(*JobLog) []any, none []any) func(context.Context, *Env, []any) (any, error) {
		return func(_ context.Context, env *Env, args []any) (any, error) {
			if j := s.jobs.find(env.Caller, text(args[0])); j != nil {
				return tell(j.log), nil
			}
			return none, nil
		}
	}
	return Module{
		Name: "jobs", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Shows the state of background calls.",
		Methods: []Method{
			{
				Name: "job_status", Doc: "Returns [0, -1] while the job is running, [1, result] when it has finished, " +
					"or [2, 0] if it is unknown.",
				Args: id, Run: func(_ context.Context, env *Env, args []any) (any, error) {
					return s.jobs.status(env.Caller, text(args[0])), nil
				},
			},
			{
				Name: "tail_output", Doc: "Returns the last 50 lines of the job's output.",
				Args: id, Run: log((*JobLog).tail, []any{"", "no such job\n"}),
			},
			{Name: "get_progress", Doc: "Returns [done, all], or [0, 0] if the call reports no progress.", Args: id, Run: log((*JobLog).progress, []any{0, 0})},
		},
	}
}
