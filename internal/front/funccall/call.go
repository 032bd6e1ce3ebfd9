package funccall

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/func/funcd"
	"dominion/internal/text/input"
	"dominion/module"
)

// Options configure a call.
type Options struct {
	client.Options // the endpoint is the connection's
	// Facts is a query in Func's form, ["AND", [["runlevel", "3"]]]. Only machines whose facts match run
	// the method. Nil: all do.
	Facts any
	// RefusalsAreValues makes invalid arguments and a denial each machine's value, not an error of the call.
	// The machines that the policy allows are called.
	RefusalsAreValues bool
	// Plain calls a machine's own method of this name, even if its module has another for Func's callers.
	Plain bool
}

// Result is the value from one machine.
type Result struct {
	Machine string
	Value   any
}

// Job is a call in progress. Its results can be read once, by one goroutine.
type Job struct {
	// Job is the order; do not read its events. It is nil if no order was sent, because no machine has the
	// method or matches the facts.
	*client.Job
	// Other, if not nil, gets the events that are not results: client.Output, Progress, Reconnecting,
	// Resumed and Closed. It runs on the goroutine that reads the results.
	Other func(client.Event)

	method  string
	facts   bool     // values may say whether facts matched
	results []Result // known before any machine is asked
}

// Call calls a method, such as "command.run", on all machines that the target names now, and waits for
// their values. On an error it also returns the values received so far.
func Call(ctx context.Context, conn *client.Conn, target string, opt Options, method string, args ...any) (map[string]any, error) {
	job, err := Start(ctx, conn, target, opt, method, args...)
	if err != nil {
		return nil, err
	}
	defer job.Close()
	return job.Values()
}

// Start is Call without the waiting. Its errors are those of client.Client.Call, except that an unknown
// method is reported as each machine's value.
func Start(ctx context.Context, conn *client.Conn, target string, opt Options, method string, args ...any) (*Job, error) {
	schemas, err := fetchSchemas(ctx, conn, method, opt.Plain)
	if err != nil {
		return nil, err
	}
	if err := input.CheckStrings(map[string]any{"arguments": args}); err != nil {
		return nil, call.Errorf(call.Invalid, "%s: %v", method, err)
	}
	order, doc, err := funcd.Ask(schemas, method, opt.Facts, args)
	if errors.As(err, new(*funcd.Exception)) || err != nil && opt.RefusalsAreValues && isRefusal(err) {
		return refused(ctx, conn, target, opt, err)
	}
	if err != nil {
		return nil, err
	}
	var failed []Result
	if opt.Facts != nil && !strings.HasPrefix(order, "func.") {
		if failed, err = match(ctx, conn, target, &opt); err != nil {
			return nil, err
		}
		if len(opt.Among) == 0 {
			return &Job{results: failed}, nil
		}
	}
	sender := send
	if opt.RefusalsAreValues {
		sender = sendAllowed
	}
	job, err := sender(ctx, conn, target, opt, order, doc)
	if err != nil {
		return nil, err
	}
	job.results = append(job.results, failed...)
	return job, nil
}

// fetchSchemas returns the schemas that decide what a name of Func means. Only an unknown name needs all.
func fetchSchemas(ctx context.Context, conn *client.Conn, method string, isPlain bool) ([]module.Schema, error) {
	if isPlain {
		if call.CheckMethod(method) != nil {
			return nil, nil
		}
		return conn.SchemasOf(ctx, method)
	}

	order, modules := funcd.ListSources(method)
	if order != "" {
		if schemas, err := conn.SchemasOf(ctx, order); err != nil || len(schemas) > 0 {
			return schemas, err
		}
	}
	schemas, err := conn.SchemasOf(ctx, modules...)
	if err != nil {
		return nil, err
	}
	// The method may be found although it rejects this empty list of arguments.
	if found, _, _ := funcd.Ask(schemas, method, nil, nil); found != "" && found != funcd.AboutName {
		return schemas, nil
	}
	return conn.Schemas(ctx)
}

// send gives one order.
func send(ctx context.Context, conn *client.Conn, target string, opt Options, method string, doc []byte) (*Job, error) {
	c, err := conn.Target(target, opt.Options)
	if err != nil {
		return nil, err
	}
	job, err := c.Call(ctx, method, json.RawMessage(doc))
	if all, ok := errors.AsType[*client.MaintenanceError](err); ok {
		return &Job{results: listMaintained(all.Maintenance)}, nil
	}
	if err != nil {
		return nil, err
	}
	return &Job{Job: job, method: method, facts: opt.Facts != nil, results: listMaintained(job.Maintenance)}, nil
}

// match narrows opt to the machines whose facts match, for a method that cannot check them itself. It
// returns the errors of the machines that did not answer.
func match(ctx context.Context, conn *client.Conn, target string, opt *Options) ([]Result, error) {
	first := *opt
	first.Confirmed, first.Stream, first.Plain = 0, false, false
	values, err := Call(ctx, conn, target, first, "test.ping")
	if err != nil {
		return nil, fmt.Errorf("ask for facts: %w", err)
	}
	var failed []Result
	opt.Narrow, opt.Among = true, nil
	for name, v := range values {
		if IsError(v) {
			failed = append(failed, Result{name, v})
		} else {
			opt.Among = append(opt.Among, name)
		}
	}
	return failed, nil
}

// Watch follows an earlier call of any method.
func Watch(ctx context.Context, conn *client.Conn, id call.JobID, opt client.WatchOptions) (*Job, error) {
	info, err := conn.Job(ctx, id)
	if err != nil {
		return nil, err
	}
	job, err := conn.Watch(ctx, id, opt)
	if err != nil {
		return nil, err
	}
	return &Job{Job: job, method: info.Method, facts: true}, nil
}

// Close releases the job without waiting for its end, as client.Job's Close does.
func (j *Job) Close() error {
	if j.Job == nil {
		return nil
	}
	return j.Job.Close()
}

// Results yields each machine's result as it arrives, except for machines whose facts did not match. An
// error ends the sequence.
func (j *Job) Results() iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		for _, r := range j.results {
			if !yield(r, nil) {
				return
			}
		}
		if j.Job == nil {
			return
		}
		for e, err := range j.Events() {
			if err != nil {
				yield(Result{}, err)
				return
			}
			g, ok := e.(*client.Group)
			if !ok {
				if j.Other != nil {
					j.Other(e)
				}
				continue
			}
			for r := range g.FailIfAnswerMissing().Results() {
				if v, ok := j.value(r); ok && !yield(Result{r.Machine, v}, nil) {
					return
				}
			}
		}
	}
}

// Values waits for the end and returns each machine's value. On an error it also returns the values
// received so far.
func (j *Job) Values() (map[string]any, error) {
	out := make(map[string]any)
	for r, err := range j.Results() {
		if err != nil {
			return out, err
		}
		out[r.Machine] = r.Value
	}
	return out, nil
}

// value converts a machine's answer to Func's form. It returns false if the facts did not match.
func (j *Job) value(r call.Result) (any, bool) {
	trace := fmt.Sprintf("see: dominion job results %s", j.ID)
	if j.ID.IsZero() {
		trace = "nothing was sent"
	}
	switch {
	case r.Code != call.OK:
		return funcd.ErrorOf(&call.Error{Code: r.Code, Detail: r.Detail}, trace), true
	case len(r.Output) == 0:
		return nil, true
	}
	v, err := funcd.Answer(j.method, r.Output)
	if err != nil {
		return funcd.ErrorOf(err, trace), true
	}
	if j.facts {
		if inner, matched, ok := funcd.Guarded(v); ok {
			return inner, matched
		}
	}
	return v, true
}

// IsError reports whether a value is an error: ["REMOTE_ERROR", TYPE, MESSAGE, TRACE].
func IsError(v any) bool {
	list, _ := v.([]any)
	return len(list) > 0 && list[0] == "REMOTE_ERROR"
}

// ErrorText returns the type and the message of a value for which IsError holds.
func ErrorText(v any) (kind, message string) {
	list, _ := v.([]any)
	at := func(i int) string {
		if i >= len(list) {
			return ""
		}
		s, _ := list[i].(string)
		return s
	}
	return at(1), at(2)
}

// Declared reports whether a module declares a method, such as "process.grep", itself. The methods that
// every module has by default do not count.
func Declared(ctx context.Context, conn *client.Conn, method string) (bool, error) {
	schemas, err := conn.Schemas(ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(schemas, func(s module.Schema) bool { return s.Name == method || s.Name == funcd.OrderName(method) }), nil
}
