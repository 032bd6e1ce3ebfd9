package funcd

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"

	"dominion/call"
	"dominion/module"
)

// Env is what a method knows besides its arguments.
type Env struct {
	Machine string
	Version string // of the agent
	Caller  string // "operator/alice"
	ID      call.JobID
	Log     *JobLog // of a call in the background; nil: nobody reads
	// Facts gives what is known of the machine.
	Facts func() []Fact

	peer  Peer // of a call over XML-RPC
	size  int64
	log   *slog.Logger // the machine's; nil: none
	book  *catalogue
	order *module.Env // of a call that came as an order; nil: it did not
}

// Call runs one of the machine's own methods, "service.status", on the authority of
// the call that is being carried out: modules with Func's shapes are put together of
// these. in has the values of its fields; one that is nil is left out. out, unless it
// is nil, is where the answer is decoded, by the JSON names of the method's output;
// some methods give one beside an error (command.run for a program that fails). The
// error is the method's, a *call.Error.
func (e *Env) Call(ctx context.Context, name string, in map[string]any, out any) error {
	m, ok := e.book.own(name)
	if !ok {
		return call.Errorf(call.NotFound, "this machine has no method %s", name)
	}
	given := make(map[string]any, len(in))
	for k, v := range in {
		if r := reflect.ValueOf(v); r.IsValid() && (!slices.Contains([]reflect.Kind{reflect.Map, reflect.Slice}, r.Kind()) || !r.IsNil()) {
			given[k] = v
		}
	}
	doc, err := json.Marshal(given)
	if err != nil {
		return fmt.Errorf("encode the fields of %s: %w", name, err)
	}
	answer, err := e.run(ctx, m, doc)
	if out != nil && len(answer) > 0 {
		if bad := json.Unmarshal(answer, out); bad != nil && err == nil {
			return fmt.Errorf("read the answer of %s: %w", name, bad)
		}
	}
	return err
}

// Arguments names those of a method that has a Func name, "mount.umount", in their
// order. The error is an *Exception.
func (e *Env) Arguments(name string) ([]string, error) {
	m, err := e.book.find(name)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(m.Args))
	for i, a := range m.Args {
		names[i] = a.Name
	}
	return names, nil
}

// Tell gives a line to whoever follows the call: it is in the log of one in the
// background, and on the standard error of an order. Modules tell there why they
// answer with a -1.
func (e *Env) Tell(format string, args ...any) {
	if e.order != nil && e.order.Stderr != nil {
		_, _ = fmt.Fprintf(e.order.Stderr, format+"\n", args...) // he may have gone
	}
	e.Log.Info(format, args...)
}

// run carries out one of the machine's own methods.
func (e *Env) run(ctx context.Context, m module.Method, doc []byte) ([]byte, error) {
	if e.order != nil {
		return m.Run(ctx, e.order, doc)
	}
	env := &module.Env{Machine: e.Machine, Job: e.ID, Operator: e.Caller, Version: e.Version, Log: e.log}
	if e.Log != nil {
		stdout, stderr := e.Log.writer(), e.Log.writer()
		defer stdout.flush()
		defer stderr.flush()
		env.Stdout, env.Stderr = stdout, stderr
	}
	return m.Run(ctx, env, doc)
}
