package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

const (
	tailSize = 2 << 10 // bytes of standard error that are kept for an error message
)

// collector buffers an answer, and stops the program if the answer gets too long.
type collector struct {
	most int
	kept bytes.Buffer
	stop context.CancelCauseFunc
	over bool
}

// Write implements io.Writer.
func (c *collector) Write(p []byte) (int, error) {
	if c.kept.Len()+len(p) > c.most {
		if !c.over {
			c.over = true
			c.stop(&call.Error{Code: call.Cancelled, Detail: c.reason()})
		}
		return 0, errors.New(c.reason())
	}
	return c.kept.Write(p)
}

func (c *collector) reason() string { return fmt.Sprintf("it printed more than %d bytes", c.most) }

// tail forwards writes and keeps the last tailSize bytes.
type tail struct {
	to   io.Writer // nil: no live reader
	last []byte
}

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	t.last = append(t.last, p[max(0, len(p)-tailSize):]...)
	t.last = t.last[max(0, len(t.last)-tailSize):]
	if t.to != nil {
		if _, err := t.to.Write(p); err != nil {
			t.to = nil
		}
	}
	return len(p), nil
}

// line returns the last line that is not empty.
func (t *tail) line() string {
	s := strings.TrimSpace(strings.ToValidUTF8(string(t.last), "\ufffd"))
	return strings.TrimSpace(s[strings.LastIndexByte(s, '\n')+1:])
}

// program is one invocation of a site's program.
type program struct {
	path  string
	words []string // argv, with its name first
	stdin []byte
	env   []string
	files []*os.File
	most  int // limit of its answer, in bytes
	live  io.Writer
	job   call.JobID
	grace time.Duration // between SIGTERM and SIGKILL after a timeout; zero: the runner's
}

// errStopped marks a program that was stopped because it printed too much.
var errStopped = errors.New("stopped")

// run runs a program to completion and returns its output. The error tells how the program ended. If ctx
// ended first, the error wraps its cause.
func (s *Set) run(ctx context.Context, p program) ([]byte, error) {
	within, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	out, errs := &collector{most: p.most, stop: stop}, &tail{to: p.live}
	c := process.Command{
		Path: p.path, Args: p.words, Env: process.Environment(p.env...), Dir: "/", Stdin: p.stdin,
		Stdout: out, Stderr: errs, Job: p.job, Whole: true, Memory: s.memory, Files: p.files,
	}
	runner := s.runner
	if p.grace > 0 {
		runner.Grace = p.grace
	}
	r, err := runner.Run(within, c)
	switch {
	case out.over:
		return nil, fmt.Errorf("%w: %s", errStopped, out.reason())
	case err == nil:
		return out.kept.Bytes(), nil
	case r == nil || ctx.Err() != nil:
		return nil, err
	}
	if line := errs.line(); line != "" {
		return nil, fmt.Errorf("%w: %s", err, line)
	}
	return nil, err
}

// describe asks a program for its description.
func (s *Set) describe(ctx context.Context, path, name string) (module.Description, error) {
	timeout := fmt.Errorf("it did not finish within %s", s.wait)
	ctx, stop := context.WithTimeoutCause(ctx, s.wait, &call.Error{Code: call.Cancelled, Detail: timeout.Error()})
	defer stop()
	out, err := s.run(ctx, program{path: path, words: []string{name, "describe"}, most: module.MaxDescription})
	if err != nil {
		if ctx.Err() != nil {
			err = timeout
		}
		return module.Description{}, fmt.Errorf("%s describe: %w", name, reasonOf(err))
	}
	d, err := module.ParseDescription(out)
	if err != nil {
		return module.Description{}, fmt.Errorf("invalid output of describe: %w%s", err, quoteStart(out))
	}
	if d.Name != name {
		return module.Description{}, fmt.Errorf("it describes the module %q; the file must have that name", d.Name)
	}
	return d, nil
}

// reasonOf strips the code from a *call.Error.
func reasonOf(err error) error {
	if e, ok := errors.AsType[*call.Error](err); ok && err == error(e) { //nolint:errorlint // a wrapped one says more
		return errors.New(e.Detail)
	}
	return err
}

// quoteStart quotes the start of an unparsable output, for an error message.
func quoteStart(out []byte) string {
	const most = 60
	out = bytes.TrimSpace(out)
	if len(out) == 0 {
		return " (it printed nothing)"
	}
	if len(out) > most {
		out = out[:most]
		for len(out) > 0 && !utf8.Valid(out) && len(out) > most-utf8.UTFMax {
			out = out[:len(out)-1]
		}
	}
	return fmt.Sprintf(" (it begins with %q)", out)
}

// call returns the function that runs a method of an entry.
func (s *Set) call(e *entry, method string) module.RawFunc {
	return func(ctx context.Context, env *module.Env, args []byte) ([]byte, error) {
		e, err := s.current(ctx, e, method)
		if err != nil {
			return nil, err
		}
		p := program{path: e.found.path, words: []string{e.name, "call", method}, stdin: args}
		if e.python == nil {
			p.env = variables(e.description, method, args)
		} else if p, err = s.hostCall(e, method, args); err != nil {
			return nil, call.Errorf(call.Failed, "module %s: %v", e.name, err)
		}
		p.env = append(p.env, "HOME=/", "DOMINION_MACHINE="+env.Machine, "DOMINION_OPERATOR="+env.Operator,
			"DOMINION_JOB="+env.Job.String())
		within, grace, stop := earlyDeadline(ctx)
		defer stop()
		p.most, p.live, p.job, p.grace = module.MaxOutput, env.Stderr, env.Job, grace
		var out []byte
		if e.python == nil {
			out, err = s.run(within, p)
		} else {
			out, err = s.runHost(within, env, p)
		}
		if err == nil && e.python != nil {
			return resultOf(e.name, out)
		}
		if err == nil {
			return out, nil
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("module %s: %w", e.name, err) // the cause of ctx carries the code
		}
		if within.Err() != nil {
			return nil, context.Cause(within)
		}
		return nil, call.Errorf(call.Failed, "module %s: %v", e.name, reasonOf(err))
	}
}

// lastWords is the longest time before the deadline at which a program gets SIGTERM. SIGKILL follows at
// the deadline and no later, so that the caller still learns the reason.
const lastWords = 5 * time.Second

// earlyDeadline returns a context that ends shortly before the deadline of ctx, and that margin.
func earlyDeadline(ctx context.Context) (within context.Context, early time.Duration, stop func()) {
	end, ok := ctx.Deadline()
	if !ok {
		return ctx, 0, func() {}
	}
	early = min(max(time.Until(end)/10, time.Millisecond), lastWords)
	// Like any timeout, it has no detail, which would differ from machine to machine.
	within, stop = context.WithDeadlineCause(ctx, end.Add(-early), &call.Error{Code: call.Timeout})
	return within, early, stop
}

// maxVariable is the size limit of an argument in the environment, in bytes. The kernel allows 128 KiB for
// one variable and 2 MiB in all.
const maxVariable = 4 << 10

// variables returns the short, scalar, non-secret arguments as ARG_name=value for shell scripts. Durations
// are in seconds. Standard input still carries all arguments.
func variables(d module.Description, method string, args []byte) []string {
	var given map[string]json.RawMessage
	i := slices.IndexFunc(d.Methods, func(s module.Schema) bool { return s.Name == method })
	if i < 0 || json.Unmarshal(args, &given) != nil {
		return nil
	}
	var out []string
	for _, f := range d.Methods[i].Fields {
		v, ok := given[f.Name]
		if !ok || f.Secret {
			continue
		}
		text := string(v)
		switch f.Type {
		case "string", "duration":
			if json.Unmarshal(v, &text) != nil {
				continue
			}
		case "bool", "int", "float":
		default:
			continue
		}
		if f.Type == "duration" {
			length, err := time.ParseDuration(text)
			if err != nil {
				continue
			}
			text = strconv.FormatFloat(length.Seconds(), 'f', -1, 64)
		}
		if len(text) <= maxVariable && !strings.ContainsRune(text, 0) {
			out = append(out, "ARG_"+f.Name+"="+text)
		}
	}
	return out
}

// current returns the entry to run. The file must be unchanged, or still describe the method identically.
func (s *Set) current(ctx context.Context, e *entry, method string) (*entry, error) {
	now, err := s.identifyAgain(e)
	if err != nil {
		return nil, call.Errorf(call.Failed, "module %s was removed, or cannot be used: %v", e.name, err)
	}
	if now == e.found {
		return e, nil
	}
	if s.Load(ctx, false) {
		s.poke()
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("module %s: %w", e.name, context.Cause(ctx))
	}
	n := s.find(e.file)
	if n == nil || n.reason != "" || !sameMethod(n.description, e.description, method) {
		return nil, call.Errorf(call.Failed, "module %s changed after this call was accepted, and its method %s is "+
			"no longer the same; repeat the call", e.name, method)
	}
	return n, nil
}

// identifyAgain returns the present identity of an entry's file.
func (s *Set) identifyAgain(e *entry) (identity, error) {
	if e.python != nil {
		return checkSources(s.dir).identify(e.file)
	}
	return s.identify(filepath.Join(s.dir, e.file))
}

// sameMethod reports whether two descriptions have the same schema for a method.
func sameMethod(a, b module.Description, method string) bool {
	of := func(d module.Description) []byte {
		i := slices.IndexFunc(d.Methods, func(s module.Schema) bool { return s.Name == method })
		if i < 0 {
			return nil
		}
		text, err := module.EncodeSchemas(d.Methods[i : i+1])
		if err != nil {
			return nil
		}
		return text
	}
	x := of(a)
	return x != nil && bytes.Equal(x, of(b))
}
