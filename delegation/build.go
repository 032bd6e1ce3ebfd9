package delegation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
)

// Defaults and limits of Build.
const (
	DefaultTimeout = time.Minute
	DefaultWidth   = 1024

	maxTimeout = 24 * time.Hour
	maxWidth   = 1 << 16
	// branchTimeouts is a branch's total time, in probe timeouts. Its levels are probed one after another,
	// and a branch that invents machines must end.
	branchTimeouts = 4
	// branchNodes limits a branch's share of the map, so that one that invents machines leaves room for
	// the others.
	branchNodes = MaxNodes / 2
	// samePlaces limits the places in a branch at which one sub-overlord is probed. Each place needs its
	// own probe, because an overlord on the path could fake the answer. Without a limit, fully connected
	// layers would multiply the probes.
	samePlaces = 4

	maxFingerprint = 128
	maxProblem     = 256
)

// Machine is an overlord's report on one of its direct minions.
type Machine struct {
	Name        string
	Fingerprint string // of its public key; empty: not known
	Alive       bool   // it has a session
	Overlord    bool   // it is a sub-overlord, and can be probed
	Problem     string // why there is no session; empty: not known
}

// Answer lists an overlord's direct minions, in any order. Names must be valid and distinct, and
// fingerprints printable and at most 128 bytes. Otherwise the probe counts as failed.
type Answer struct{ Machines []Machine }

// Probe queries the overlord at a path; the empty path is the caller itself. It is called concurrently. It
// must return soon after ctx ends, and should then return ctx's cause. Users see the error's text.
type Probe func(ctx context.Context, path Path) (Answer, error)

// Options configure Build. The zero value works.
type Options struct {
	Name        string        // of the top overlord, which is cut below itself; the agent on its host stays
	Fingerprint string        // of its key
	Timeout     time.Duration // of one probe; zero: DefaultTimeout; at most 24 h. A whole branch gets four times that
	Width       int           // concurrent probes; zero: DefaultWidth; at most 65,536. One branch uses at most half
	// Observe receives each Event on Build's goroutine, and blocks the build meanwhile. It may be nil.
	Observe func(Event)
}

// EventKind is the type of an Event.
type EventKind uint8

// The kinds.
const (
	Probing  EventKind = iota // the overlord at Path is being probed
	Answered                  // it reported Machines machines, after Took
	Failed                    // it failed with Problem; it stays in the map without children
	CutOff                    // the machine at Path was cut; Problem says why
	Merged                    // the branch at Path is complete, with Machines places
)

// Event is a step of Build.
type Event struct {
	Kind     EventKind
	Path     Path
	Machines int
	Took     time.Duration
	Problem  string
}

// String returns the line that is shown: "dc1/rack1 answered: 50 machines, 12ms".
func (e Event) String() string {
	who := e.Path.String()
	if len(e.Path) == 0 {
		who = "this overlord"
	}
	took := ""
	if e.Took > 0 {
		took = ", " + e.Took.Round(time.Millisecond).String()
	}
	switch e.Kind {
	case Probing:
		return "asking " + who
	case Answered:
		return fmt.Sprintf("%s answered: %d machines%s", who, e.Machines, took)
	case Failed:
		return fmt.Sprintf("%s did not answer: %s%s", who, e.Problem, took)
	case CutOff:
		return e.Problem
	}
	return fmt.Sprintf("merged %s: %d entries below it", who, e.Machines)
}

// Build probes the top overlord, then all sub-overlords below it in parallel, and returns the map of their
// answers. A sub-overlord that does not answer, or has no session, stays in the map with its Problem and
// no children. A machine that is its own ancestor is cut, and listed in Map.Cuts.
//
// A slow branch does not delay the others. An answer that would exceed a limit of the map counts as
// failed.
//
// Build fails only if the top overlord does not answer, or if ctx ends; then the error wraps ctx's cause.
// It leaves no goroutine behind.
func Build(ctx context.Context, probe Probe, opts Options) (Map, error) {
	b := &builder{probe: probe, opts: opts}
	if b.opts.Timeout <= 0 {
		b.opts.Timeout = DefaultTimeout
	}
	if b.opts.Width <= 0 {
		b.opts.Width = DefaultWidth
	}
	b.opts.Timeout = min(b.opts.Timeout, maxTimeout)
	b.opts.Width = min(b.opts.Width, maxWidth)
	b.share = max(1, b.opts.Width/2)
	b.results = make(chan result, b.opts.Width) // one slot for each running probe, so none blocks
	defer b.end()
	if err := b.ask(ctx); err != nil {
		return Map{}, fmt.Errorf("build the map: %w", err)
	}
	return Map{Self: b.top.freeze(), Cuts: b.cuts}, nil
}

// builder is owned by the goroutine that called Build; probes only send to results.
type builder struct {
	probe    Probe
	opts     Options
	share    int // limit on one branch's concurrent probes
	results  chan result
	workers  sync.WaitGroup
	inFlight int
	branches []*branch
	ready    []*branch // round-robin queue of the branches that may start a probe
	top      *site
	cuts     []Cut
	nodes    int
}

// branch is a direct sub-overlord and its subtree.
type branch struct {
	name     string
	ctx      context.Context //nolint:containedctx // the time that the branch has, from its first probe
	cancel   context.CancelFunc
	queue    []*site // sites to probe, breadth first
	inFlight int
	nodes    int
	asked    map[string]int // fingerprint -> number of places probed
	waiting  bool           // it is in ready
}

// site is a place in the map under construction.
type site struct {
	node   Node
	above  *site
	branch *branch
	below  []*site
	depth  int // names on its path
}

type result struct {
	site   *site
	answer Answer
	err    error
	took   time.Duration
}

var (
	errProbeTime  = errors.New("no answer within")
	errBranchTime = errors.New("the machines below it were not mapped within")
)

// ask probes the whole tree.
func (b *builder) ask(ctx context.Context) error {
	self := strings.ToLower(b.opts.Name)
	b.top = &site{node: Node{Name: self, Fingerprint: b.opts.Fingerprint, Life: Alive, Overlord: true}}
	b.observe(Event{Kind: Probing})
	r := b.probeOnce(ctx, b.top, nil)
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	if r.err == nil {
		r.err = b.check(r)
	}
	if r.err != nil {
		return r.err
	}
	b.addAnswer(r, nil)
	for {
		b.start(ctx)
		if b.inFlight == 0 {
			return context.Cause(ctx) // nil, unless ctx ended the remaining probes
		}
		select {
		case r := <-b.results:
			b.take(r)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// end cancels the running probes and waits for them.
func (b *builder) end() {
	for _, br := range b.branches {
		if br.cancel != nil {
			br.cancel()
		}
	}
	b.workers.Wait()
}

func (b *builder) observe(e Event) {
	if b.opts.Observe != nil {
		b.opts.Observe(e)
	}
}

// start starts as many probes as the limits allow, taking the branches in turn.
func (b *builder) start(ctx context.Context) {
	for b.inFlight < b.opts.Width && len(b.ready) > 0 {
		br := b.ready[0]
		b.ready, br.waiting = b.ready[1:], false
		s := br.queue[0]
		br.queue = br.queue[1:]
		if br.ctx == nil {
			limit := branchTimeouts * b.opts.Timeout
			br.ctx, br.cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w %v", errBranchTime, limit))
		}
		path := s.path()
		if br.ctx.Err() != nil {
			b.fail(s, path, context.Cause(br.ctx), 0) //nolint:contextcheck // the branch's context is made of ctx
		} else {
			br.inFlight++
			b.inFlight++
			b.observe(Event{Kind: Probing, Path: path})
			b.workers.Go(func() { b.results <- b.probeOnce(br.ctx, s, path) })
		}
		b.scheduleBranch(br)
	}
}

// scheduleBranch appends a branch to ready if it may start a probe, or ends it if it is done.
func (b *builder) scheduleBranch(br *branch) {
	switch {
	case br.waiting:
	case len(br.queue) > 0 && br.inFlight < b.share:
		br.waiting = true
		b.ready = append(b.ready, br)
	case len(br.queue) == 0 && br.inFlight == 0:
		br.cancel()
		b.observe(Event{Kind: Merged, Path: Path{br.name}, Machines: br.nodes})
	}
}

// probeOnce runs one probe.
func (b *builder) probeOnce(ctx context.Context, s *site, path Path) result {
	ctx, cancel := context.WithTimeoutCause(ctx, b.opts.Timeout, fmt.Errorf("%w %v", errProbeTime, b.opts.Timeout))
	defer cancel()
	start := time.Now()
	answer, err := b.probe(ctx, slices.Clone(path))
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx) // tells which timeout expired
	}
	return result{s, answer, err, time.Since(start)}
}

// take puts a result into the map.
func (b *builder) take(r result) {
	br, path := r.site.branch, r.site.path()
	b.inFlight--
	br.inFlight--
	if r.err == nil {
		r.err = b.check(r)
	}
	if r.err != nil {
		b.fail(r.site, path, r.err, r.took)
	} else {
		b.addAnswer(r, path)
	}
	b.scheduleBranch(br)
}

// fail records a failed probe.
func (b *builder) fail(s *site, path Path, err error, took time.Duration) {
	s.node.Problem = clean(err.Error())
	if !answered(err) {
		s.node.Life = Silent
	}
	b.observe(Event{Kind: Failed, Path: path, Problem: s.node.Problem, Took: took})
}

// answered reports whether err is a refusal, which shows that the overlord is alive.
func answered(err error) bool {
	e, ok := errors.AsType[*call.Error](err)
	if !ok {
		return false
	}
	switch e.Code {
	case call.NoSession, call.NoAnswer, call.SessionLost, call.Timeout, call.Unavailable, call.UnknownName, call.Unknown, call.Cancelled:
		return false
	}
	return true
}

// clean makes untrusted text short and safe for a terminal.
func clean(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 || r == 0xfffd {
			return '?'
		}
		return r
	}, s)
	if len(s) > maxProblem {
		s = strings.ToValidUTF8(s[:maxProblem], "") + "…"
	}
	return s
}

// addAnswer adds a checked answer below its site, and queues the sub-overlords in it.
func (b *builder) addAnswer(r result, path Path) {
	b.observe(Event{Kind: Answered, Path: path, Machines: len(r.answer.Machines), Took: r.took})
	s := r.site
	sites := make([]site, len(r.answer.Machines))
	s.below = slices.Grow(s.below, len(sites))
	for i, m := range r.answer.Machines {
		m.Name = strings.ToLower(m.Name)
		node := Node{Name: m.Name, Fingerprint: m.Fingerprint, Overlord: m.Overlord, Life: Alive}
		host := ancestor{s.node.Name, s.node.Fingerprint}.isHost(&node)
		if host && s.depth > 0 {
			continue // the sub-overlord's own place stands for its host
		}
		if cut, is := s.cycle(m); is && !host {
			b.cuts = append(b.cuts, cut)
			b.observe(Event{Kind: CutOff, Path: cut.Path, Problem: cut.String()})
			continue
		}
		below := &sites[i]
		*below = site{node: node, above: s, branch: s.branch, depth: s.depth + 1}
		s.below = append(s.below, below)
		b.nodes++
		if s.branch != nil {
			s.branch.nodes++
		}
		b.queueProbe(below, m)
	}
}

// queueProbe queues a sub-overlord for a probe, or records why a machine is silent or not probed.
func (b *builder) queueProbe(s *site, m Machine) {
	switch {
	case !m.Alive:
		s.node.Life, s.node.Problem = Silent, cmp.Or(clean(m.Problem), "not connected to its overlord")
		if m.Overlord {
			b.observe(Event{Kind: Failed, Path: s.path(), Problem: s.node.Problem})
		}
		return
	case !m.Overlord:
		return
	case s.depth == MaxDepth:
		s.node.Problem = fmt.Sprintf("not queried: a map can have at most %d levels", MaxDepth)
		return
	}
	if s.branch == nil {
		s.branch = &branch{name: s.node.Name, asked: make(map[string]int)}
		b.branches = append(b.branches, s.branch)
	}
	if key := m.Fingerprint; key != "" {
		if s.branch.asked[key] == samePlaces {
			s.node.Problem = fmt.Sprintf("not queried here: it was already queried at %d other places in the map",
				samePlaces)
			return
		}
		s.branch.asked[key]++
	}
	s.branch.queue = append(s.branch.queue, s)
	if s.depth == 1 {
		b.scheduleBranch(s.branch)
	}
}

// check validates an answer against the rules of Answer and the limits.
func (b *builder) check(r result) error {
	list := r.answer.Machines
	if b.nodes+len(list) > MaxNodes || r.site.branch != nil && r.site.branch.nodes+len(list) > branchNodes {
		return call.Errorf(call.TooMany, "it reported %d machines, which would exceed the map's size limit", len(list))
	}
	names := make([]string, len(list))
	for i, m := range list {
		name, err := call.ParseName(m.Name)
		if err != nil {
			return call.Errorf(call.Invalid, "its response is malformed: %v", err)
		}
		names[i] = name
		if len(m.Fingerprint) > maxFingerprint || strings.ContainsFunc(m.Fingerprint, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return call.Errorf(call.Invalid, "its response is malformed: invalid key fingerprint for %q", name)
		}
	}

	slices.Sort(names) // Overlords send sorted lists, so this costs less than a set.
	for i := 1; i < len(names); i++ {
		if names[i] == names[i-1] {
			return call.Errorf(call.Invalid, "its response is malformed: %q is listed twice", names[i])
		}
	}
	return nil
}

// cycle reports whether m, reported below s, is s itself or one of its ancestors.
func (s *site) cycle(m Machine) (Cut, bool) {
	for a := s; a != nil; a = a.above {
		if (ancestor{a.node.Name, a.node.Fingerprint}).is(m.Name, m.Fingerprint) {
			return Cut{Path: append(s.path(), m.Name), Above: a.depth, Fingerprint: m.Fingerprint}, true
		}
	}
	return Cut{}, false
}

func (s *site) path() Path {
	path := make(Path, s.depth, s.depth+1)
	for a := s; a.above != nil; a = a.above {
		path[a.depth-1] = a.node.Name
	}
	return path
}

// freeze converts a site and its subtree to a Node.
func (s *site) freeze() Node {
	n := s.node
	if len(s.below) > 0 {
		n.Below = make([]Node, len(s.below))
		for i, below := range s.below {
			n.Below[i] = below.freeze()
		}
		slices.SortFunc(n.Below, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	}
	return n
}
