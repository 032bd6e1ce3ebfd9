package funcd

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"

	"dominion/call"
	"dominion/internal/trust/policy"
	"dominion/module"
)

// Env is what a method knows besides its arguments.
type Env struct {
	Machine string
	Version string // of the agent
	Caller  string // "operator/alice"
	ID      call.JobID
	Log     *JobLog // of a background call; nil: lines are discarded
	// Facts returns the machine's facts.
	Facts func() []Fact

	peer  Peer // of a call over XML-RPC
	size  int64
	log   *slog.Logger // the machine's; nil: none
	book  *catalogue
	order *module.Env // set if the call came as an order

	// checkRight asks the access lists about a further method. It is nil for an order, which has no access lists.
	checkRight func(method string) error
}

// checkFurtherRights refuses the arguments that a caller has chosen for one of the machine's own methods, if they stand
// for a call that the caller may not make.
func (e *Env) checkFurtherRights(method string, args []byte) error {
	for _, further := range policy.ListCalls(method, args)[1:] {
		if e.checkRight == nil {
			return call.Errorf(call.Denied, "these arguments of %s need an order of that method", method)
		}
		if err := e.checkRight(further.Method); err != nil {
			return err
		}
	}
	return nil
}

// Call runs one of the machine's own methods, such as "service.status", with the authority of the current
// call. Modules with Func's shapes are built from these. in holds the fields; nil values are omitted. The
// JSON answer is decoded into out, unless that is nil. Some methods answer even with an error, as
// command.run does for a failed program. The error is the method's *call.Error.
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
	if err := e.checkFurtherRights(name, doc); err != nil { // yumcmd.install passes on a caller's names.
		return err
	}
	answer, err := e.run(ctx, m, doc)
	if out != nil && len(answer) > 0 {
		if bad := json.Unmarshal(answer, out); bad != nil && err == nil {
			return fmt.Errorf("read the result of %s: %w", name, bad)
		}
	}
	return err
}

// Arguments returns the argument names of a Func method, such as "mount.umount", in order. The error is an
// *Exception.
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

// Tell writes a line to the log of a background call, or to the standard error of an order. Modules use it
// to explain an answer such as -1.
func (e *Env) Tell(format string, args ...any) {
	if e.order != nil && e.order.Stderr != nil {
		_, _ = fmt.Fprintf(e.order.Stderr, format+"\n", args...) // the reader may be gone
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
