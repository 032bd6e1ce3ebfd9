package funcd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/func/xmlrpc"
	"dominion/internal/modules/hosted"
	"dominion/internal/sys/turn"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/module"
)

// Record is a call's entry in the machine's own log.
type Record struct {
	ID      call.JobID
	Caller  string // "operator/alice"
	Address string
	Method  string // without async.
	Args    []byte // SHA-256 over the call's id and its arguments; nil: none were given, or one is a secret
	// Whole means that no end record follows, because the call is only introspection.
	Whole  bool
	Reads  bool // The method changes nothing.
	Code   call.Code
	Detail string
	Output []byte // SHA-256 of the encoded answer
}

// A recorder keeps the machine's own log.
type recorder interface {
	// Begin returns once the record of a call is on disk. If it fails, the call must not run.
	Begin(Record) error
	// End records the outcome of a call that Begin accepted.
	End(Record)
	// Refused records and logs a call that did not run, within a rate limit.
	Refused(Record)
}

// Bounds on the calls that run.
const (
	defaultRunning = 64
	maxParts       = 1000 // calls in one system.multicall
	maxTrace       = 1024 // bytes
)

// outcome is the result of a call: an encoded answer or a fault.
type outcome struct {
	value any
	doc   []byte
	fault *xmlrpc.Fault
}

// found is the method that a wire name resolves to.
type found struct {
	*Method
	own   bool // the server's own introspection, which never blocks and needs no slot
	quiet bool // not recorded: a job query, or a multicall, whose parts are recorded
}

// running is one call in progress.
type running struct {
	s      *Server
	peer   Peer
	name   string // without async.
	method found
	args   []any
	size   int64 // bytes of the request
	record Record
	log    *JobLog
	spared bool // the facts did not match: the method was not run
}

// dispatch authorises, records and runs one call. size is the length of the request in bytes.
func (s *Server) dispatch(peer Peer, wire string, args []any, size int64) outcome {
	name, background := strings.CutPrefix(wire, "async.")
	c := &running{s: s, peer: peer, name: name, args: args, size: size}
	c.record = Record{ID: call.NewJobID(s.opt.now()), Caller: peer.String(), Address: peer.Address, Method: name}
	if err := c.allowed(); err != nil {
		return c.refuse(err)
	}
	m, err := s.find(name)
	if err != nil {
		if background {
			return c.background(err)
		}
		return c.refuse(err)
	}
	c.method = m
	c.record.Whole, c.record.Reads = m.own, m.own || m.Effect == module.Read
	if !m.Secret {
		c.record.Args = digest(c.record.ID, name, args)
	}
	if background {
		return c.background(nil)
	}
	return c.run()
}

// allowed checks the access lists. It also checks the certificate again, since the call may have waited.
func (c *running) allowed() error { return c.checkRight(c.name) }

// checkRight is allowed for any method.
func (c *running) checkRight(method string) error {
	if c.peer.certs != nil {
		if _, err := c.s.opt.Admit(c.peer.certs); err != nil {
			return call.Errorf(call.Denied, "%v", err)
		}
	}
	_, limited := policy.Limit(c.peer.Identity.Name) // such a key is for orders alone
	limited = limited || slices.ContainsFunc(c.peer.certs, pki.IsSignOn)
	if (!limited || c.peer.Identity.Role != pki.Operator) && (c.s.opt.Override != nil && c.s.opt.Override(c.peer.Identity) || c.s.opt.ACL.Rules().Allow(c.peer, method)) {
		return nil
	}
	return call.Errorf(call.Denied, "no access list allows %s to call %s",
		c.peer, truncate.Bytes(method, call.MaxMethod))
}

// refuse answers a call that does not run. As in Func, a denial is a fault and any other error a value.
func (c *running) refuse(err error) outcome {
	r := c.record
	r.Code, r.Detail = codeOf(err), call.DetailOf(err)
	c.s.opt.Record.Refused(r)
	if call.CodeOf(err) == call.Denied {
		return outcome{fault: &xmlrpc.Fault{Code: 1, Text: "<class '" + typeDenied + "'>:"}}
	}
	return encodeOutcome(c.s.remoteError(c.record.ID, err))
}

// run carries out a call and waits for its end.
func (c *running) run() outcome {
	if c.method.quiet {
		value, _ := c.perform()
		return encodeOutcome(value)
	}
	if !c.method.own {
		if err := c.s.enter(); err != nil {
			return c.refuse(err)
		}
		defer c.s.leave()
		if err := c.allowed(); err != nil {
			return c.refuse(err)
		}
	}
	if err := c.s.opt.Record.Begin(c.record); err != nil {
		c.s.log.Error("func call not run: it cannot be recorded", "call_id", c.record.ID, "method", c.name, "error", err)
		return encodeOutcome(c.s.remoteError(c.record.ID, err))
	}
	begun := time.Now()
	value, err := c.perform()
	out := encodeOutcome(value)
	if c.method.own {
		return out
	}
	r := c.record
	r.Code = codeOf(err)
	switch {
	case err != nil:
		r.Detail = call.DetailOf(err)
	case c.spared:
		r.Detail = "not run: the facts do not match"
	case out.fault != nil:
		r.Code, r.Detail = call.Failed, out.fault.Text
	}
	if out.doc != nil {
		sum := sha256.Sum256(out.doc)
		r.Output = sum[:]
	}
	c.s.opt.Record.End(r)
	c.s.log.Info("func call done", "call_id", r.ID, "caller", r.Caller, "method", c.name, "code", r.Code.String(), "took", time.Since(begun))
	return out
}

// background starts a call and returns the id of its job. If failure is set, the job only reports that.
func (c *running) background(failure error) outcome {
	if !c.s.parked.TryAcquire(c.size) {
		return c.refuse(Raise("busy: the arguments of background calls have reached the limit of %d bytes", maxParked))
	}
	j, err := c.s.jobs.add(c.peer.String())
	if err != nil {
		c.s.parked.Release(c.size)
		return c.refuse(err)
	}
	c.log = j.log
	c.s.tasks.Add(1) // safe while Run waits: the request is still counted
	go func() {
		defer c.s.tasks.Done()
		defer c.s.parked.Release(c.size)
		var out outcome
		if failure != nil {
			out = c.refuse(failure)
		} else {
			out = c.run()
		}
		if out.fault != nil { // a job has no faults
			out = encodeOutcome(c.s.remoteError(c.record.ID, &Exception{"xmlrpclib.Fault", out.fault.Text}))
		}
		c.s.jobs.end(j, out.value, len(out.doc))
	}()
	return encodeOutcome(j.id)
}

// perform checks the facts that guard the call, and runs the method. If there is an error, the value
// reports it too.
func (c *running) perform() (any, error) {
	var failure error
	value, spared, err := guarded(c.s.facts, c.args, func(args []any) (any, error) {
		value, err := c.invoke(args)
		if failure = err; err != nil {
			value = c.s.remoteError(c.record.ID, err)
		}
		return value, nil
	})
	if err != nil {
		return c.s.remoteError(c.record.ID, err), err
	}
	c.spared = spared
	return value, failure
}

// invoke runs the method with its timeout.
func (c *running) invoke(args []any) (value any, err error) {
	if err := c.method.arity(args); err != nil {
		return nil, err
	}
	entry := &turn.Call{
		Job: turn.Job{ID: c.record.ID, Operator: c.record.Caller, Method: c.name}, IsRead: c.record.Reads,
		OnWait: func(string) {}, MayGoOn: c.allowed,
	}
	ctx := c.s.opt.Enter(c.s.life, entry)
	defer entry.Leave()

	if t := c.method.timeout(); t > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeoutCause(ctx, t, call.Errorf(call.Timeout, "the call did not finish within %s", t))
		defer stop()
	}
	defer func() {
		if p := recover(); p != nil {
			c.s.log.Error("method crashed", "method", c.name, "call_id", c.record.ID, "error", fmt.Sprint(p), "stack",
				string(debug.Stack()))
			value, err = nil, call.Errorf(call.Internal, "%s crashed; the machine's log has the reason under call id %s", c.name, c.record.ID)
		}
	}()
	if !c.record.Reads {
		if err := c.s.opt.AwaitQueue(ctx, c.name, args); err != nil {
			return nil, err
		}
	}
	value, err = c.method.Run(ctx, &Env{
		Machine: c.s.opt.Machine, Version: c.s.opt.Version, Caller: c.peer.String(), ID: c.record.ID, Log: c.log, peer: c.peer, size: c.size, log: c.s.log, book: c.s.catalogue, Facts: c.s.facts,
		checkRight: c.checkRight,
	}, args)
	if err != nil && ctx.Err() != nil {
		if e, ok := errors.AsType[*call.Error](turn.Cause(ctx)); ok {
			err = e
		}
	}
	return value, err
}

// encodeOutcome encodes a value. As in Func, one that cannot be sent becomes a fault.
func encodeOutcome(v any) outcome {
	doc, err := xmlrpc.AppendAnswer(nil, v)
	switch {
	case errors.Is(err, xmlrpc.ErrRange):
		return outcome{fault: &xmlrpc.Fault{Code: 1, Text: faultOverflow}}
	case err != nil:
		return outcome{fault: &xmlrpc.Fault{Code: 1, Text: "<type '" + typeMarshal + "'>:" + err.Error()}}
	}
	return outcome{value: v, doc: doc}
}

// remoteError is Func's form of an error: four texts.
func (s *Server) remoteError(id call.JobID, err error) []any {
	kind, message := typeFor(err)
	trace := fmt.Sprintf("minion %s, call %s: %s", s.opt.Machine, id, truncate.Bytes(err.Error(), maxTrace))
	return []any{"REMOTE_ERROR", kind, xmlrpc.Text(message), xmlrpc.Text(trace)}
}

// typeFor names an error as a Python program would see it.
func typeFor(err error) (kind, message string) {
	if e, ok := errors.AsType[*Exception](err); ok {
		return e.Type, e.Message
	}
	e, ok := errors.AsType[*call.Error](err)
	switch {
	case !ok:
		return typeException, err.Error()
	case e.Code == call.Invalid:
		return typeArguments, e.Detail
	case e.Code == call.Failed:
		if x, ok := hosted.ParseDetail(e.Detail); ok {
			return x.Type, x.Message
		}
		return TypeFuncException, e.Detail
	}
	return TypeFuncException, e.Error()
}

// codeOf returns the code for a record: an exception is a failure of the method.
func codeOf(err error) call.Code {
	if e, ok := errors.AsType[*Exception](err); ok {
		if e.Type == typeNoModule || e.Type == typeNoMethod {
			return call.NotFound
		}
		return call.Failed
	}
	return call.CodeOf(err)
}

// digest hashes a call's arguments. It is salted with the public call id, so that equal arguments have
// different digests.
func digest(id call.JobID, name string, args []any) []byte {
	if len(args) == 0 {
		return nil
	}
	doc, err := xmlrpc.Call{Method: name, Params: args}.Append(slices.Clone(id[:]))
	if err != nil { // parsed arguments fail to encode only because of their size
		return nil
	}
	sum := sha256.Sum256(doc)
	return sum[:]
}

// enter waits for a free slot.
func (s *Server) enter() error {
	select {
	case s.slots <- struct{}{}:
		return nil
	case <-s.life.Done():
		return call.Errorf(call.Unavailable, "this machine's agent is shutting down")
	}
}

func (s *Server) leave() { <-s.slots }
