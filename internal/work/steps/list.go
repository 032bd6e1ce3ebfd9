// Package steps reads, checks and runs a list of steps: several calls that one order gives a machine.
// docs/protocol/steps.md has the format, and DESIGN.md the invariants.
package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/plainjson"
	"dominion/module"
)

// Method is the method of an order with steps.
const Method = "agent.steps"

// Limits of a list. call.MaxArgs limits its bytes.
const (
	MaxSteps = 100
	MaxTime  = 24 * time.Hour // It limits a step's timeout, and its retry.
)

// List holds the arguments of Method.
type List struct {
	Steps  []Step `json:"steps"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Files has the small files of copies, and their manifests, by digest.
	Files map[string][]byte `json:"files,omitempty"`
	// Starts lets some machines begin at a later step.
	Starts []Start `json:"starts,omitempty"`
	// Continues is the job that Starts come from. The order's line names it, so that a further rerun can look there.
	Continues string `json:"continues,omitempty"`
}

// Step is one call.
type Step struct {
	ID        string          `json:"id,omitempty"`
	Call      string          `json:"call"`
	With      json.RawMessage `json:"with,omitempty"`
	If        string          `json:"if,omitempty"`
	Until     string          `json:"until,omitempty"`
	RetryMs   int64           `json:"retry_ms,omitempty"`
	TimeoutMs int64           `json:"timeout_ms,omitempty"` // Zero means the method's own.
	Always    bool            `json:"always,omitempty"`
	MayFail   bool            `json:"may_fail,omitempty"`
}

// Start says where some machines go on with an earlier job.
type Start struct {
	Machines string `json:"machines"` // They are folded.
	// Before has the outcomes of the steps that are left out, as far as conditions read them.
	Before []Outcome `json:"before"`
}

var idShape = lazyregexp.New(`^[a-z][a-z0-9_]{0,31}$`)

// Parse reads the arguments of an order, and checks what needs no schema. Errors have the code Invalid.
func Parse(args []byte) (*List, error) {
	if len(args) > call.MaxArgs {
		return nil, errTooLarge
	}
	l := new(List)
	dec := json.NewDecoder(bytes.NewReader(args))
	dec.DisallowUnknownFields()
	if err := dec.Decode(l); err != nil {
		return nil, call.Errorf(call.Invalid, "the steps cannot be read: %v", err)
	}
	if n := len(l.Steps); n == 0 || n > MaxSteps {
		return nil, call.Errorf(call.Invalid, "the list has %d steps; expected 1 to %d", n, MaxSteps)
	}
	if slices.ContainsFunc(l.Starts, func(s Start) bool { return len(s.Before) >= len(l.Steps) }) {
		return nil, call.Errorf(call.Invalid, "some machines would resume after the last step")
	}
	if _, err := call.ParseJobID(l.Continues); err != nil && l.Continues != "" {
		return nil, call.Errorf(call.Invalid, "continues: expected a job id")
	}
	for i, s := range l.Steps {
		if err := call.CheckMethod(s.Call); err != nil {
			return nil, call.Errorf(call.Invalid, "step %d: %v", i+1, err)
		}
		if min(s.RetryMs, s.TimeoutMs) < 0 || max(s.RetryMs, s.TimeoutMs) > MaxTime.Milliseconds() {
			return nil, call.Errorf(call.Invalid, "step %d: timeout and retry must be between 0 and 24h", i+1)
		}
	}
	return l, nil
}

var errTooLarge = call.Errorf(call.Invalid, "the steps are too large; the limit is %d KiB of arguments and embedded "+
	"files",
	call.MaxArgs>>10)

// Methods returns the methods that the list calls, each once. Its operator needs the right to all of them.
func (l *List) Methods() (methods []string) {
	for _, s := range l.Steps {
		if !slices.Contains(methods, s.Call) {
			methods = append(methods, s.Call)
		}
	}
	return methods
}

// Encode returns the arguments of the order.
func (l *List) Encode() json.RawMessage { return encode(l) }

// encode writes JSON as methods do, without escapes for HTML.
func encode(v any) []byte {
	b, err := plainjson.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", v, err)) // This package's values hold only JSON that a decoder has passed.
	}
	return b
}

// membersOf returns the members of a JSON object, and none of anything else.
func membersOf(object []byte) map[string]json.RawMessage {
	var members map[string]json.RawMessage
	if json.Unmarshal(object, &members) != nil || members == nil {
		return map[string]json.RawMessage{}
	}
	return members
}

type declaredIn struct {
	Steps     json.RawMessage `json:"steps" doc:"the list of steps" required:"true" secret:"true"`
	DryRun    bool            `json:"dry_run" doc:"only show what would change"`
	Files     json.RawMessage `json:"files" doc:"the content of small files that copy steps need, by digest" secret:"true"`
	Starts    json.RawMessage `json:"starts" doc:"when an earlier job is continued: the step at which each machine resumes" secret:"true"`
	Continues string          `json:"continues" doc:"the id of the earlier job that this one continues"`
}

// Declare returns the entry for the table of methods. The agent itself runs the steps of an order, so the entry
// refuses all other callers, such as those of Func's interface.
func Declare() module.Method {
	refuse := func(context.Context, *module.Env, declaredIn) (Result, error) {
		return Result{}, call.Errorf(call.Denied, "steps need a signed order")
	}
	const doc = "Runs several calls in turn; see dominion steps. It needs the rights of all the calls, and has " +
		"the effect of the most dangerous one."
	return module.Func("steps", doc, module.Change, refuse, module.MethodOptions{Timeout: -1})
}
