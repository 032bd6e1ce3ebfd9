package module

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"

	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/internal/text/plainjson"
	"dominion/internal/text/truncate"
)

// Run validates args, runs the method, and returns its answer as at most MaxOutput bytes of JSON. The
// error is a *call.Error whose detail is at most MaxDetail bytes of UTF-8. Its code is Invalid for bad
// arguments, the method's own (see Func), or Internal for a panic; then the detail has the call id, and
// the stack goes to env.Log. An answer may accompany an error. A nil env counts as empty.
//
// Run returns only when the method does, so the method must watch ctx. If MethodOptions.Resume is set, the
// error may be ErrLater itself.
func (m Method) Run(ctx context.Context, env *Env, args []byte) (output []byte, err error) {
	c, err := m.compile("")
	if err != nil {
		return nil, call.Errorf(call.Internal, "%v", err)
	}
	values, err := c.spec.decode(args)
	if err != nil {
		return nil, err
	}
	if m.missing != nil {
		if why := m.missing(); why != "" {
			return nil, call.Errorf(call.Failed, "%s is not available: %s", m.name, truncate.Marked(why, MaxReason))
		}
	}
	if env == nil {
		env = &Env{}
	}
	if i, ok := c.spec.index["dry_run"]; ok && values[i] == true {
		ctx = turn.WithDryRun(ctx)
	}
	if m.declared != nil {
		return m.runDeclared(ctx, env, c, values)
	}
	in := reflect.New(m.in)
	c.set(in.Elem(), values)
	return m.answer(ctx, env, in.Interface())
}

// answer runs the method and encodes its result.
func (m Method) answer(ctx context.Context, env *Env, in any) (output []byte, err error) {
	out, empty, err := m.invoke(ctx, env, in)
	if errors.Is(err, ErrLater) && m.Resumes() {
		return nil, ErrLater
	}
	if err != nil {
		err = classify(ctx, err)
		if empty {
			return nil, err
		}
	}
	output, encodeErr := plainjson.Marshal(out)
	if encodeErr != nil {
		if err == nil {
			err = m.internal(env, fmt.Sprintf("encode answer: %v", encodeErr), nil)
		}
		return nil, err
	}
	if len(output) > MaxOutput {
		n := len(output)
		if err == nil {
			err = call.Errorf(call.Failed, "the result is too large: %d bytes (the limit is %d)", n, MaxOutput)
		}
		return nil, err
	}
	return output, err
}

func (m Method) invoke(ctx context.Context, env *Env, in any) (out any, empty bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			out, empty, err = nil, true, m.internal(env, fmt.Sprintf("panic: %v", p), debug.Stack())
		}
	}()
	return m.run(ctx, env, in)
}

// recovered turns a panic of the method into an error. It must be deferred.
func (m Method) recovered(env *Env, err *error) {
	if p := recover(); p != nil {
		*err = m.internal(env, fmt.Sprintf("panic: %v", p), debug.Stack())
	}
}

// internal logs the details of a failure. The operator gets only the job id to look them up by.
func (m Method) internal(env *Env, what string, stack []byte) error {
	if env.Log != nil {
		env.Log.Error("method broke", "method", m.name, "call_id", env.Job.String(), "error", what, "stack", string(stack))
	}
	return call.Errorf(call.Internal, "%s crashed; the machine's log has the reason under call id %s", m.name, env.Job)
}

func classify(ctx context.Context, err error) *call.Error {
	e := &call.Error{Code: call.Failed, Detail: err.Error()}
	if own, ok := errors.AsType[*call.Error](err); ok {
		// The caller, which knows the requester, adds the node. A wrapped error keeps its wrapper's text.
		e.Code, e.Detail, e.Node = own.Code, own.Detail, own.Node
		if err != error(own) { //nolint:errorlint // the question is whether it is wrapped
			e.Detail, e.Node = err.Error(), ""
		}
	} else if end := ctx.Err(); end != nil && (errors.Is(err, end) || errors.Is(err, context.Cause(ctx))) {
		e.Code = call.Cancelled
		if errors.Is(end, context.DeadlineExceeded) {
			e.Code = call.Timeout
		}
	}
	if e.Code == call.OK {
		e.Code = call.Internal // an error must not look like success
	}
	e.Detail = truncate.Marked(e.Detail, MaxDetail)
	return e
}
