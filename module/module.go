package module

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
)

// Limits of a method.
const (
	MaxOutput      = 1 << 20          // bytes of JSON in one answer
	MaxDetail      = 4 << 10          // bytes of an error's text
	DefaultTimeout = 60 * time.Second // of a method that sets none
)

// Effect says what a method does to its machine.
type Effect string

// The effects. A method that only reads may run twice without harm.
const (
	Read    Effect = "read"
	Change  Effect = "change"
	Destroy Effect = "destroy"
)

// Module is a named set of methods.
type Module struct {
	Name    string // lower-case letters, digits, underscores
	Doc     string // one line
	Methods []Method
	// Missing returns a few words on what the module lacks on this machine, such as a program, or "". A
	// call then fails with these words. Missing runs before each call, and periodically for the machine's
	// Offer, so it must be fast. It may be nil.
	Missing func() string
}

// Env is a method's input besides its arguments. The zero value works.
type Env struct {
	// Stdout and Stderr receive live output; they are nil if it is not wanted. A Write may block, which
	// slows the method down, but must return when the call's context ends. A method may use both
	// concurrently.
	Stdout, Stderr io.Writer
	Machine        string       // this machine's name
	Job            call.JobID   // zero: not part of a job
	Operator       string       // who ordered it
	Version        string       // of the agent
	Log            *slog.Logger // nil: nothing is logged

	// Keep stores a note of at most MaxNote bytes with the call, and returns once it is on disk; see
	// ErrLater. Nil: the call cannot outlive the agent.
	Keep func(note []byte) error
	// Blob fetches a file, starting at offset, from the overlord that sent the call. The call's arguments
	// must name the digest. The caller verifies the whole file against the digest, resumes at its offset
	// after an error, and closes the reader; another goroutine may close it. Nil: there is no overlord.
	Blob func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error)
}

// MethodOptions are settings that few methods need.
type MethodOptions struct {
	// Timeout applies to a call whose order sets none. Zero: DefaultTimeout; negative: none.
	Timeout time.Duration
	// Resume runs after an agent restart, with the note of a call that returned ErrLater. It returns the
	// answer (a value of the method's output type, or nil), or ErrLater if that is still pending. It must
	// not block for long, because sessions start only afterwards. Nil: calls never finish after a restart.
	Resume func(ctx context.Context, env *Env, note []byte) (any, error)
}

// Method is one operation of a module. Func or Declared creates it, and NewTable completes it.
type Method struct {
	name, doc string
	effect    Effect
	options   MethodOptions
	in, out   reflect.Type
	run       runFunc
	declared  *Schema   // of a method made by Declared, in place of in, out and run
	raw       RawFunc   // likewise
	compiled  *compiled // nil until the method is in a table
	missing   func() string

	// latest is the last result of compile. The copies of a method from Func share it, because a daemon makes
	// several tables of the same methods.
	latest *atomic.Pointer[compiled]
}

// A runFunc calls a method's function. in points to an In; empty reports that out is the zero value.
type runFunc func(ctx context.Context, env *Env, in any) (out any, empty bool, err error)

// Func declares a method: its name without the module prefix, one line of documentation, its effect and
// its function. In and Out are structs as the package documentation describes; NewTable reports mistakes
// in them.
//
// If fn returns a *call.Error, it keeps its code. An error caused by the end of ctx becomes Timeout or
// Cancelled, and any other becomes Failed with its text. An Out returned with an error is sent too, unless
// it is the zero value.
func Func[In, Out any](name, doc string, effect Effect, fn func(ctx context.Context, env *Env, in In) (Out, error), opt MethodOptions) Method {
	return Method{
		name: name, doc: doc, effect: effect, options: opt,
		in: reflect.TypeFor[In](), out: reflect.TypeFor[Out](), latest: new(atomic.Pointer[compiled]),
		run: func(ctx context.Context, env *Env, in any) (any, bool, error) {
			out, err := fn(ctx, env, *in.(*In))
			return out, reflect.ValueOf(&out).Elem().IsZero(), err
		},
	}
}

// Name returns "service.status" for a method from a table, and "status" for one fresh from Func.
func (m Method) Name() string { return m.name }

// Effect returns the method's effect on its machine.
func (m Method) Effect() Effect { return m.effect }

// Timeout returns how long a call may run if its order sets no timeout; zero means no limit. The caller of
// Run enforces it.
func (m Method) Timeout() time.Duration {
	switch {
	case m.options.Timeout == 0:
		return DefaultTimeout
	case m.options.Timeout < 0:
		return 0
	}
	return m.options.Timeout
}

// Schema returns the method's schema, or the zero Schema if its declaration is invalid.
func (m Method) Schema() Schema {
	c, err := m.compile("")
	if err != nil {
		return Schema{}
	}
	return c.schema.clone()
}

// Validate checks a JSON object of arguments, at most call.MaxArgs bytes; empty input counts as {}. The
// error is a *call.Error with code Invalid that names the field, the given value and the expected one.
func (m Method) Validate(args []byte) error {
	c, err := m.compile("")
	if err != nil {
		return call.Errorf(call.Internal, "%v", err)
	}
	_, err = c.spec.decode(args)
	return err
}

// compiled holds a method's run-time data, which NewTable builds once.
type compiled struct {
	schema Schema
	spec   *spec
	paths  [][]int // of each input field in the In struct; nil for a declared method
}

var nameShape = lazyregexp.New(`^[a-z][a-z0-9_]{0,62}$`)

func (m Method) compile(moduleDoc string) (*compiled, error) {
	if m.compiled != nil {
		return m.compiled, nil
	}
	if m.declared != nil {
		return m.compileDeclared(moduleDoc)
	}
	if m.run == nil {
		return nil, fmt.Errorf("method %q was not created with module.Func", m.name)
	}
	if c := m.latest.Load(); c != nil && c.schema.Name == m.name && c.schema.ModuleDoc == moduleDoc {
		return c, nil
	}
	if m.doc == "" {
		return nil, fmt.Errorf("method %s has no documentation", m.name)
	}
	switch m.effect {
	case Read, Change, Destroy:
	default:
		return nil, fmt.Errorf("method %s has the unknown effect %q", m.name, m.effect)
	}
	c := &compiled{schema: Schema{
		Name: m.name, Doc: m.doc, ModuleDoc: moduleDoc, Effect: m.effect, Timeout: m.Timeout().String(),
	}}
	var err error
	if c.schema.Fields, c.paths, err = inputFields(m.in); err != nil {
		return nil, fmt.Errorf("method %s: input %w", m.name, err)
	}
	if m.out.Kind() != reflect.Struct {
		return nil, fmt.Errorf("method %s: output %s is not a struct", m.name, m.out)
	}
	if c.schema.Output, err = outputFields(m.out, 0); err != nil {
		return nil, fmt.Errorf("method %s: output %w", m.name, err)
	}
	if c.spec, err = newSpec(&c.schema); err != nil {
		return nil, fmt.Errorf("method %w", err)
	}
	m.latest.Store(c)
	return c, nil
}
