package client

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/work/callargs"
	"dominion/internal/work/steps"
	"dominion/module"
	"dominion/target"
)

const (
	// DefaultTimeout applies to a method if neither the caller nor its schema sets a timeout.
	DefaultTimeout = time.Minute
	// OrderLife is how long after its creation an order may still start.
	OrderLife = time.Hour
	// DefaultPing is how long Ping waits for answers.
	DefaultPing = 5 * time.Second
)

// Client gives orders to one target through one overlord. It is safe for concurrent use.
type Client struct {
	conn   *Conn
	owned  bool
	target string
	opt    Options
	expr   *target.Expr
	except *target.Expr // nil: nothing is excluded

	onSigned func(*Job) // onSigned runs just before an order is sent. It may be nil.

	tellLeftOut *sync.Once // tellLeftOut guards the notice about the machines that Rerun leaves out.
}

// New connects to an overlord to give orders to target, an expression such as
// "web*" or "web[01-20],db1". Close the client when done. A malformed target is
// a *call.Error with the code Invalid.
func New(ctx context.Context, target string, opt Options) (*Client, error) {
	conn, err := Dial(ctx, opt.Endpoint)
	if err != nil {
		return nil, err
	}
	c, err := conn.Target(target, opt)
	if err != nil {
		_ = conn.Close() // nothing was sent
		return nil, err
	}
	c.owned = true
	return c, nil
}

// Target returns a client on an existing connection. It ignores opt.Endpoint, and closing the client
// leaves the connection open.
func (c *Conn) Target(expr string, opt Options) (*Client, error) {
	opt.Delegate = opt.Delegate || opt.MapFile != ""
	cl := &Client{conn: c, target: expr, opt: opt, tellLeftOut: new(sync.Once)}
	var err error
	if cl.expr, err = target.Parse(expr); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if opt.Exclude != "" {
		if cl.except, err = target.Parse(opt.Exclude); err != nil {
			return nil, call.Errorf(call.Invalid, "exclude: %v", err)
		}
	}
	if opt.Wait < 0 || opt.Wait > call.MaxLife {
		return nil, call.Errorf(call.Invalid, "an order cannot wait for %s; the limit is %s", opt.Wait, call.MaxLife)
	}
	if opt.Rollout.On() || opt.Rollout.HasLimits() {
		if err := opt.Rollout.Check(); err != nil {
			return nil, err
		}
		if opt.Wait > 0 {
			return nil, call.Errorf(call.Invalid, "an order with stages cannot wait for machines that are offline")
		}
	}
	if opt.Connected && opt.Wait > 0 {
		return nil, call.Errorf(call.Invalid, "an order that is limited to online machines cannot also wait for "+
			"offline machines")
	}
	if opt.Confirmed < 0 {
		return nil, call.Errorf(call.Invalid, "the confirmed number of machines cannot be negative: %d", opt.Confirmed)
	}
	if opt.Limit < 0 {
		return nil, call.Errorf(call.Invalid, "the limit on the number of machines cannot be negative: %d", opt.Limit)
	}
	if err := cmp.Or(cl.checkFilters(), opt.checkNotes()); err != nil {
		return nil, err
	}
	if opt.Direct && opt.Delegate {
		return nil, call.Errorf(call.Invalid, "Options.Direct cannot be used with Delegate or MapFile")
	}
	return cl, nil
}

// Close closes the connection if New opened it. That ends the jobs being read.
func (c *Client) Close() error {
	if !c.owned {
		return nil
	}
	return c.conn.Close()
}

// Resolved lists the machines that a target currently matches.
type Resolved struct {
	Names      []string // known machines, sorted
	Unknown    []string // literal names in the target that the overlord does not know, sorted; see also Unjudged
	UsesGroups bool     // there is a group or a condition, so only the overlord can check Names
	Guard      int      // a change on more machines than this needs confirmation; a destroy always does

	// Set only if the order is delegated, and sorted. Conflicts are matching machines that are not routed,
	// because a machine with another key has the same name. Silent are the sub-overlords that did not
	// report their members of the target's groups.
	Conflicts, Silent []string

	// Unjudged are matching machines for which Options.Where could not be evaluated, usually because facts
	// are missing. They are sorted, and left out of Names. A machine that is in Unknown too may match, but a
	// sub-overlord in Silent did not say so. An order reports it as unreachable.
	Unjudged []string
	// Uninventoried has those of Unjudged that may well match: the condition reads their inventory, which is unknown.
	Uninventoried []string
	// Drawn is how many machines Options.Sample was drawn from; zero without a sample.
	Drawn int

	// Hints are readable notes on what unknown names may mean, and on what the target leaves out.
	Hints []string
	// LabelHints name the labels and packages in Options.Where that no machine has, and its likely mistakes.
	LabelHints []string
	// Maintenance has the machines that ResolveFor has left out of Names.
	Maintenance []Maintenance
	// Offline has the sorted machines that were left out of Names because they are offline: with Options.Connected all
	// of them, and otherwise, for an order, the ephemeral ones that only a pattern or a group has matched.
	Offline []string

	plan          plan
	rerun         *Rerun // rerun is nil without Options.Rerun.
	continues     string
	needsApproval bool
}

// UninventoriedError is an error with the code NoMatch, although a machine whose inventory is unknown may match.
type UninventoriedError struct{ Err *call.Error }

// Error returns the text of Err.
func (e *UninventoriedError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *UninventoriedError) Unwrap() error { return e.Err }

// Resolve asks the overlord which machines the target matches, and checks the answer as far as the
// expression alone allows. If there is neither a machine nor an unknown name, the error has the code
// NoMatch.
func (c *Client) Resolve(ctx context.Context) (Resolved, error) { return c.ResolveFor(ctx, "") }

// ResolveFor is Resolve for an order of a method. It leaves out the machines whose maintenance stops that method. If
// none remains, the error is a *MaintenanceError.
func (c *Client) ResolveFor(ctx context.Context, method string) (Resolved, error) {
	return c.resolveCall(ctx, method, steps.Step{})
}

// resolveCall is ResolveFor with the order's call, which may be zero.
func (c *Client) resolveCall(ctx context.Context, method string, order steps.Step) (Resolved, error) {
	c, err := c.withReach(ctx)
	if err != nil {
		return Resolved{}, err
	}
	p, err := c.plan()
	if err != nil {
		return Resolved{}, err
	}
	return c.resolveBy(ctx, p, method, order)
}

// resolveBy resolves the target against a plan.
func (c *Client) resolveBy(ctx context.Context, p plan, method string, order steps.Step) (Resolved, error) {
	n, err := c.narrowed(ctx, method)
	if err != nil {
		return Resolved{}, err
	}
	req := c.resolveRequest(p, n)
	var resp *apipb.ResolveResponse
	if p.live {
		resp, err = c.conn.Tree.Resolve(ctx, req)
	} else if resp = c.conn.takePrefetched(req); resp == nil {
		req.Method = method
		resp, err = c.conn.Fleet.Resolve(ctx, req)
	}
	if err != nil {
		return Resolved{}, fmt.Errorf("resolve %q: %w", c.target, err)
	}
	r := Resolved{UsesGroups: c.usesGroups(), Guard: guardOf(resp), Hints: resp.GetHints(), plan: p, rerun: n.rerun}
	waitsItself := c.opt.Wait > 0 || !c.opt.At.IsZero() // Its machines then put the orders in sequence.
	if len(resp.GetWaitingJobs()) > 0 && !waitsItself && c.conn.mayChange(ctx, method) {
		r.Hints = slices.Concat(r.Hints, selectWaitingJobs(resp, order))
	}
	r.LabelHints = c.checkWhere(ctx, resp)
	for _, list := range []struct {
		folded string
		to     *[]string
	}{
		{resp.GetNames(), &r.Names},
		{resp.GetUnknown(), &r.Unknown},
		{resp.GetConflicts(), &r.Conflicts},
		{resp.GetSilent(), &r.Silent},
		{resp.GetUnjudged(), &r.Unjudged},
	} {
		if *list.to, err = expand(list.folded); err != nil {
			return Resolved{}, err
		}
	}
	if phrase.ReadsInventory(c.opt.Where) {
		unlabelled, _ := expand(resp.GetUnlabelled()) // The connection has validated them.
		r.Uninventoried = nameset.Subtract(nameset.Subtract(r.Unjudged, unlabelled), r.Unknown)
	}
	for _, names := range [][]string{r.Names, r.Unknown, r.Conflicts} {
		if err := c.check(names, n); err != nil {
			return Resolved{}, err
		}
	}
	if err := c.checkMapped(r); err != nil {
		return Resolved{}, err
	}
	if err := c.leaveOutOffline(&r, method, resp); err != nil {
		return Resolved{}, err
	}
	if err := c.leaveOutMaintained(ctx, &r, method, resp.GetMaintenance()); err != nil {
		return Resolved{}, err
	}
	checkStages(ctx, c.opt.Rollout)
	if err := c.checkTarget(ctx, p); err != nil {
		return Resolved{}, err
	}
	if c.opt.Sample.on() {
		r.Drawn = len(r.Names)
		r.Names = c.opt.Sample.Of(r.Names)
	}
	if len(r.Names)+len(r.Unknown)+len(r.Conflicts) == 0 && len(r.Offline) > 0 {
		return Resolved{}, errAllOffline(c.asked(), r)
	}
	if len(r.Names)+len(r.Unknown)+len(r.Conflicts) == 0 {
		err := call.Errorf(call.NoMatch, "no %s matches %s%s", c.kind(p), c.asked(), c.explainNoMatch(r))
		if len(r.Uninventoried) > 0 {
			return Resolved{}, &UninventoriedError{Err: err}
		}
		return Resolved{}, err
	}
	if n := len(r.Names); c.opt.Limit > 0 && n > c.opt.Limit {
		return Resolved{}, call.Errorf(call.TooMany, "%s matches %d machines, but the limit is %d",
			c.asked(), n, c.opt.Limit)
	}
	if c.opt.OnResolve != nil {
		c.opt.OnResolve(r)
	}
	return r, nil
}

// selectWaitingJobs returns the notes on the older jobs that can change the same item as the order.
func selectWaitingJobs(resp *apipb.ResolveResponse, order steps.Step) (texts []string) {
	if len(resp.GetWaitingItems()) != len(resp.GetWaitingJobs()) {
		return resp.GetWaitingJobs()
	}
	own := steps.ListItems(order.Call, order.With)
	for i, items := range resp.GetWaitingItems() {
		if items == "" || steps.MayShareItem(own, strings.Split(items, "\n")) {
			texts = append(texts, resp.GetWaitingJobs()[i])
		}
	}
	return texts
}

func (c *Client) resolveRequest(p plan, n narrowing) *apipb.ResolveRequest {
	return &apipb.ResolveRequest{
		Target: c.target, Exclude: c.opt.Exclude, Limit: c.askLimit(), Delegate: c.opt.Delegate, Map: p.text,
		Where: c.opt.Where, Narrow: n.on, Among: n.folded, Connected: c.opt.Connected,
	}
}

// check compares the overlord's answer with the expression, so that no order is signed for a machine that
// the operator did not name. It can check only expressions without groups.
func (c *Client) check(names []string, n narrowing) error {
	if n.on {
		if extra := nameset.Subtract(names, n.names); len(extra) > 0 {
			return call.Errorf(call.Internal, "the overlord selected %q, which was not requested; nothing was sent",
				target.Fold(extra))
		}
	}
	if !c.expr.UsesGroups() {
		matched, err := c.expr.Resolve(target.Env{Known: names})
		if err != nil {
			return fmt.Errorf("check which machines %q matches: %w", c.target, err)
		}
		if extra := nameset.Subtract(names, matched.Names); len(extra) > 0 {
			return call.Errorf(call.Internal, "the overlord claims that %q matches %q, but it does not; nothing "+
				"was sent", c.target, target.Fold(extra))
		}
	}
	if c.except != nil && !c.except.UsesGroups() {
		matched, err := c.except.Resolve(target.Env{Known: names})
		if err != nil {
			return fmt.Errorf("check which machines %q matches: %w", c.opt.Exclude, err)
		}
		if len(matched.Names) > 0 {
			return call.Errorf(call.Internal, "the overlord selected %q, although %q excludes it; nothing was sent",
				target.Fold(matched.Names), c.opt.Exclude)
		}
	}
	return nil
}

// Call runs method on every machine that the target currently matches, and returns once the overlord has
// accepted the job. args must encode to a JSON object of at most 512 KiB; nil means {}, and a
// json.RawMessage is sent as it is. Call checks args against the method's schema before it sends anything.
// The error has the code Invalid if they do not fit, and NotFound if there is no such method.
//
// A change with a likely mistake is refused; see Options.Force. If the guard requires a confirmed number of machines,
// Call asks Options.Confirm. If a roster wants a second person, see Options.Approval.
//
// The end of ctx ends the job's events, but not the job; Job.Cancel stops it. If the connection breaks
// before the overlord has accepted the order, Call still returns the job, and reading its events resends
// the same order.
func (c *Client) Call(ctx context.Context, method string, args any) (*Job, error) {
	p, err := c.Prepare(ctx, method, args)
	if err != nil {
		return nil, err
	}
	return p.Send(ctx)
}

// startJob has an order confirmed, signed and approved, and sends it.
func (c *Client) startJob(ctx context.Context, job *Job, schema module.Schema, raw []byte, r Resolved) (*Job, error) {
	method := schema.Name
	cleared, err := c.clearOrder(ctx, method, raw, r.Names)
	if err != nil {
		return nil, err
	}
	r.needsApproval = cleared.needsApproval
	confirmed, err := c.confirm(ctx, schema, r, c.isBounded(method, raw, r.Names))
	if err != nil {
		return nil, err
	}
	req, id, err := c.order(method, raw, r, confirmed)
	if err != nil {
		return nil, err
	}
	req.TimeoutMs = uint64(c.timeout(schema, raw).Milliseconds())
	request, err := c.vouchForOrder(ctx, cleared, req)
	if err != nil {
		return nil, err
	}
	job.ID, job.Timeout = id, c.timeout(schema, raw)
	job.hasStages = c.opt.Rollout.On()
	job.line = c.conn.newLine(ctx, id, c.opt.Reconnect, false)
	job.line.recent, job.onScreen = c.opt.Recent || method == MethodSteps, c.opt.OnScreen
	job.line.order = func() (eventStream, error) {
		if c.opt.Rollout.On() {
			return c.conn.Fleet.RollOut(ctx, &apipb.RollOutRequest{Call: req, Rules: c.opt.Rollout.String()})
		}
		return c.conn.Fleet.Call(ctx, req)
	}
	if c.onSigned != nil {
		c.onSigned(job)
	}
	if err := job.startApproved(ctx, request); err != nil {
		return nil, &JobError{ID: id, What: Ordering, Err: err}
	}
	return job, nil
}

func newJob(conn *Conn, names, unknown []string) *Job {
	j := &Job{Names: names, Unknown: unknown, conn: conn, awaited: make(map[string]struct{}, len(names)+len(unknown))}
	for _, list := range [][]string{names, unknown} {
		for _, n := range list {
			j.awaited[n] = struct{}{}
		}
	}
	j.counts.Targeted = j.Targeted()
	return j
}

// order signs an order for exactly the resolved machines.
func (c *Client) order(method string, args []byte, r Resolved, confirmed int) (*apipb.CallRequest, call.JobID, error) {
	key, cert, err := c.conn.Signer()
	if err != nil {
		return nil, call.JobID{}, err
	}
	tree, err := call.NewNames(r.Names)
	if err != nil {
		return nil, call.JobID{}, fmt.Errorf("create the order: %w", err)
	}
	salt := call.NewSalt(c.opt.Private)
	now := time.Now().Truncate(time.Millisecond)
	start, expiry, err := c.opt.times(now, cert)
	if err != nil {
		return nil, call.JobID{}, err
	}
	if r.needsApproval && c.opt.Wait == 0 && start.Equal(now) && expiry.Sub(now) < roster.MaxWait {
		expiry = now.Add(roster.MaxWait)
	}
	if c.opt.Rollout.IsOverdue(expiry) {
		expiry = c.opt.Rollout.NotAfter.Truncate(time.Second)
	}
	o := &call.Order{
		Job: call.NewJobID(now), Method: method, ArgsDigest: call.Digest(salt, args),
		IssuedAt: now, NotBefore: start, Expiry: expiry, Count: tree.Len(), Root: tree.Root(),
		Confirmed: confirmed,
	}
	signed, err := call.Sign(o, key, cert)
	if err != nil {
		return nil, call.JobID{}, fmt.Errorf("create the order: %w", err)
	}
	req := c.opt.newCallRequest()
	req.Order, req.Signature, req.OperatorCert = signed.Order, signed.Signature, signed.Cert
	req.Salt, req.Args, req.Target, req.Map = salt, args, c.described(), r.plan.text
	req.Names, req.Unknown = target.Fold(r.Names), target.Fold(r.unreached())
	req.Continues = r.continues
	if !c.opt.Sample.on() { // Otherwise a rerun would exceed the sample.
		req.LeftOut = target.Fold(r.listMaintained())
	}
	return req, o.Job, nil
}

// checkCertLasts returns an error if the certificate expires before until. Machines would wait for the order and
// then refuse it, because the certificate must be valid when a call starts. Timely renewal prevents this.
func checkCertLasts(cert []byte, until time.Time) error {
	leaf, err := x509.ParseCertificate(cert)
	if err != nil {
		return fmt.Errorf("create the order: %w", err)
	}
	if until.After(leaf.NotAfter) && pki.IsSignOn(leaf) {
		return call.Errorf(call.Invalid, "the order would wait until %s, but your login expires at %s; "+
			"log in for longer, if the policy allows it: dominion login --sso --for %dh",
			until.UTC().Format(time.RFC3339), leaf.NotAfter.UTC().Format(time.RFC3339), time.Until(until)/time.Hour+2)
	}
	if until.After(leaf.NotAfter) {
		return call.Errorf(call.Invalid, "the order would wait until %s, but the operator's certificate expires on "+
			"%s, and could not be renewed; choose a shorter wait",
			until.UTC().Format(time.RFC3339), leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

// timeout returns how long each call may run; zero means no limit.
func (c *Client) timeout(s module.Schema, args []byte) time.Duration {
	switch {
	case c.opt.Timeout < 0:
		return 0
	case c.opt.Timeout > 0:
		return max(c.opt.Timeout, time.Millisecond)
	case callargs.ReadGuard(s.Name, args).IsGuarded(): // Its commands and actions have their own deadlines.
		return 0
	}
	if d, err := time.ParseDuration(s.Timeout); err == nil && d >= 0 {
		return d
	}
	return DefaultTimeout
}

// encodeArgs returns the JSON object to be sent.
func encodeArgs(args any) ([]byte, error) {
	var raw []byte
	switch args := args.(type) {
	case nil:
		return []byte("{}"), nil
	case json.RawMessage:
		raw = args
	default:
		var err error
		if raw, err = callargs.Encode(args); err != nil {
			return nil, err
		}
		if string(raw) == "null" && reflect.TypeOf(args).Kind() == reflect.Map {
			return []byte("{}"), nil
		}
	}
	if len(raw) > call.MaxArgs {
		return nil, call.Errorf(call.Invalid, "the arguments are too large: %d bytes (the limit is %d)",
			len(raw), call.MaxArgs)
	}
	return raw, nil
}
