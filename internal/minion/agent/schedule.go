package agent

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/seal"
	"dominion/internal/work/backlog"
	"dominion/module"
)

const (
	maxTimed  = 256
	timedLook = time.Second // between checks of the clock, which may be set

	// SettleTime is the delay of overdue work after a start, so that an overlord can cancel it.
	SettleTime = backlog.NoticeTime
)

// schedule keeps timed orders on disk, and starts them by this machine's clock.
type schedule struct {
	agent *Agent
	dir   *pki.Dir
	key   seal.Key
	wake  chan struct{} // capacity 1: an order was added

	mu      sync.Mutex
	waiting map[call.JobID]*Work
	settled time.Time // settled is SettleTime after the start.
}

func newSchedule(a *Agent, machineKey *ecdsa.PrivateKey) (*schedule, error) {
	secret, err := machineKey.Bytes()
	if err != nil {
		return nil, err
	}
	key, err := seal.NewKey(secret)
	if err != nil {
		return nil, err
	}
	return &schedule{agent: a, dir: a.dir, key: key, wake: make(chan struct{}, 1), waiting: map[call.JobID]*Work{}}, nil
}

func timedFile(job call.JobID) statefile.File[[]byte] { return dirTimed.In(job.String()) }

// claim claims the job of a call and returns its work. Even a read-only method uses the journal, because
// its result may wait a long time for an overlord.
func (s *schedule) claim(overlord string, c *fleetpb.Call, d verdict) (*Work, error) {
	states := s.agent.states.of(module.Change)
	w := &Work{overlord: overlord, timed: true, verdict: d, states: states, args: c.Args, timeout: d.timeout}
	w.extendsDeadline = c.ExtendsDeadline
	w.setDue(c.AcceptedUs)
	return w, states.Receive(d.order.Job, d.order.Expiry, overlord, d.order.Method, d.order.IssuedAt)
}

// accept keeps a verified call until its time.
func (s *schedule) accept(l *Link, id uint64, c *fleetpb.Call, d verdict) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !hasPlace(maps.Values(s.waiting), len(s.waiting), maxTimed, d.operator) {
		return call.Errorf(call.Busy, "too many timed orders are pending on this machine (%d)", len(s.waiting))
	}
	plain, err := proto.MarshalOptions{}.MarshalAppend([]byte(l.peer+"\n"), c)
	if err != nil {
		return err
	}
	w, err := s.claim(l.peer, c, d)
	if err != nil {
		return err
	}
	file := timedFile(d.order.Job)
	if err := file.Write(s.dir, s.key.Seal([]byte(file.Name), plain)); err != nil {
		w.states.Withdraw(d.order.Job)
		return call.Errorf(call.Unavailable, "save the timed order: %v", err)
	}
	w.link, w.id, w.stream = l, id, c.Stream
	l.remember(w)
	s.waiting[d.order.Job] = w
	await.Notify(s.wake)
	s.agent.logOrder("order waits", w, "until", stamp(d.order.NotBefore))
	return nil
}

// load verifies the orders that an earlier process kept. It needs the site's modules.
func (s *schedule) load() {
	names, err := s.dir.List(dirTimed.Name)
	if err != nil {
		s.agent.log.Error("cannot read the saved timed orders", "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		if id, err := call.ParseJobID(name); err == nil && s.waiting[id] == nil {
			w, err := s.read(id)
			if err != nil {
				s.agent.log.Warn("timed order dropped because it could not be loaded", "job", name, "error",
					errors.Join(err, s.dir.Remove(timedFile(id).Name)))
				continue
			}
			s.waiting[id] = w
		}
	}
}

func (s *schedule) read(id call.JobID) (*Work, error) {
	sealed, err := timedFile(id).Read(s.dir)
	if err != nil {
		return nil, err
	}
	plain, err := s.key.Open([]byte(timedFile(id).Name), sealed)
	if err != nil {
		return nil, err
	}
	overlord, body, _ := bytes.Cut(plain, []byte("\n"))
	c := new(fleetpb.Call)
	if err := proto.Unmarshal(body, c); err != nil {
		return nil, err
	}
	o, err := checkEncoding(c)
	if err != nil {
		return nil, err
	}
	d, err := s.agent.verifier.verify(c, sessionView{}, o.IssuedAt) // after a boot the clock may not be set yet
	if err != nil {
		return nil, err
	}
	return s.claim(string(overlord), c, d)
}

// resume queues the orders whose time has passed while the agent was down. They wait for SettleTime.
func (s *schedule) resume(ctx context.Context) {
	s.load()
	now := s.agent.now()
	s.settled = time.Now().Add(SettleTime)
	for _, w := range s.all() {
		if !w.verdict.order.Early(now) {
			w.place.Role = backlog.Late
			s.agent.workers.expect(sourceStart, backlog.NewNotice(nil, true, time.Now()))
		}
	}
	s.startDue(ctx)
}

// run starts orders when they are due, until ctx ends.
func (s *schedule) run(ctx context.Context) {
	for {
		if pause, isIdle := s.startDue(ctx); isIdle {
			select {
			case <-s.wake:
			case <-ctx.Done():
				return
			}
		} else if await.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// startDue gives the orders that are due to the worker pool, and returns the time until the next look.
func (s *schedule) startDue(ctx context.Context) (pause time.Duration, isIdle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, pause := s.agent.now(), timedLook
	byTime := func(a, b *Work) int { return backlog.Compare(&a.place, &b.place) }
	for _, w := range slices.SortedFunc(maps.Values(s.waiting), byTime) {
		o := w.verdict.order
		w.markIfLate(now.Sub(o.NotBefore))
		switch {
		case o.Early(now):
			pause = min(pause, o.NotBefore.Sub(now))
		case s.agent.listLost.Load():
		case w.place.Role == backlog.Late && w.classify() < kindCommand && time.Now().Before(s.settled):
			// The pool would start such a call at once.
		case s.agent.submit(ctx, w) == nil:
			delete(s.waiting, o.Job)
		}
	}
	return pause, len(s.waiting) == 0
}

// putBack requeues an order that could not start, and retries it a little later.
func (s *schedule) putBack(w *Work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The worker pool may still hold w.
	s.waiting[w.verdict.order.Job] = &Work{
		link: w.link, overlord: w.overlord, timed: w.timed, id: w.id, verdict: w.verdict, states: w.states,
		args: w.args, timeout: w.timeout, extendsDeadline: w.extendsDeadline, stream: w.stream,
		place: backlog.Place{Due: w.place.Due, Accepted: w.place.Accepted, Signed: w.place.Signed},
	}
	time.AfterFunc(timedLook, func() { await.Notify(s.wake) })
}

// find returns an order that waits, or nil.
func (s *schedule) find(job call.JobID) *Work {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting[job]
}

// all returns the orders that wait.
func (s *schedule) all() []*Work {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.waiting))
}

// withdraw removes an order and reports whether it was still waiting, and so never starts.
func (s *schedule) withdraw(w *Work) bool {
	if !w.timed {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer delete(s.waiting, w.verdict.order.Job)
	return s.waiting[w.verdict.order.Job] != nil
}

// discard removes the file of an order that has started or ended.
func (s *schedule) discard(w *Work) {
	if !w.timed {
		return
	}
	if err := s.dir.Remove(timedFile(w.verdict.order.Job).Name); err != nil {
		s.agent.log.Error("cannot remove the file of a timed order", "error", err)
	}
}
