package job_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/work/job"
)

var (
	errAway = call.Errorf(call.NoSession, "it is off")
	errFull = call.Errorf(call.Busy, "its session is full")
	errFell = call.Errorf(call.SessionLost, "it fell")
)

// script is a wire that records what a run does, and whose peers stay silent unless a test makes them act.
type script struct {
	job.NoPartners

	run   *job.Run
	shelf *shelf
	began time.Time

	// Each attempt takes the next entry of a peer's list. When that is used up, the peer accepts and is silent.
	sends, asks map[string][]error
	hops        map[string][]attempt
	up          map[string]time.Duration // A peer has a session from then on; if it has no entry, from the start.

	health map[string]func(time.Duration) probe.Report // A machine without an entry is well.
	probed time.Time
	onSend func(machine string) // It may be nil.

	mu     sync.Mutex
	events []scriptEvent
	stored []string
}

type scriptEvent struct {
	at   time.Duration
	what string
}

// attempt is what a sub-overlord does with one order.
type attempt func(take func(job.HopResults)) error

func fails(err error) attempt { return func(func(job.HopResults)) error { return err } }

func reports(groups ...job.HopResults) attempt {
	return func(take func(job.HopResults)) error {
		for _, g := range groups {
			take(g)
		}
		return nil
	}
}

func newScript(t *testing.T, req job.Request) *script {
	t.Helper()
	return &script{
		run: newRun(t, req), shelf: new(shelf), began: time.Now(), sends: map[string][]error{},
		asks: map[string][]error{}, hops: map[string][]attempt{}, up: map[string]time.Duration{},
		health: map[string]func(time.Duration) probe.Report{},
	}
}

// record notes an event, and takes the peer's next entry from lists.
func record[T any](s *script, lists map[string][]T, peer, what string) (next T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, scriptEvent{time.Since(s.began), what})
	if list := lists[peer]; len(list) > 0 {
		next, lists[peer] = list[0], list[1:]
	}
	return next
}

func (s *script) Send(m string, _ bool, _, _ []byte) error {
	if s.onSend != nil {
		s.onSend(m)
	}
	return record(s, s.sends, m, "send "+m)
}

func (s *script) Ask(m string, _ uint64, _ bool) error { return record(s, s.asks, m, "ask "+m) }
func (s *script) Cancel(m string)                      { record[error](s, nil, m, "cancel "+m) }

func (*script) SkipSuperseded(context.Context, []string) error { return nil }

func (s *script) Stored(machines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = append(s.stored, machines...)
}

func (*script) FindReturnEnd(string, time.Time) time.Time { return time.Time{} }

func (s *script) Arrival(peer string) <-chan struct{} {
	arrival := make(chan struct{})
	if left := s.up[peer] - time.Since(s.began); left > 0 {
		time.AfterFunc(left, func() { close(arrival) })
	} else {
		close(arrival)
	}
	return arrival
}

func (s *script) Delegate(
	ctx context.Context, hop string, d *fleetpb.Delegate, _ <-chan struct{}, take func(job.HopResults),
) error {
	if act := record(s, s.hops, hop, "delegate "+branchText(d.Reach)); act != nil {
		return act(take)
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func branchText(b *fleetpb.Branch) string {
	text := b.GetName() + ":" + b.GetMachines()
	for _, sub := range b.GetBelow() {
		text += "/" + branchText(sub)
	}
	return text
}

// answer lets machines succeed after some time.
func (s *script) answer(after time.Duration, machines ...string) {
	time.AfterFunc(after, func() {
		for _, m := range machines {
			s.run.Deliver(call.Result{Machine: m})
		}
	})
}

func (s *script) cancelAfter(d time.Duration) { time.AfterFunc(d, func() { s.run.Cancel() }) }

// restore gives the run a group that an earlier process has stored.
func (s *script) restore(code call.Code, detail string, names ...string) {
	g := job.Group{Number: len(s.shelf.groups), Names: names, Status: call.StatusOf(code), Code: code, Detail: detail}
	s.shelf.groups = append(s.shelf.groups, g)
	s.run.Restore(g)
}

// play carries the job out, compares its events with want, and returns its results.
func (s *script) play(t *testing.T, want string) map[string]job.Group {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 24*time.Hour)
	defer stop()
	if err := s.run.Do(ctx, s, s.shelf); err != nil {
		t.Fatal(err)
	}
	// Goroutines that act at the same time do so in any order.
	slices.SortFunc(s.events, func(a, b scriptEvent) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.what, b.what))
	})
	var got []string
	for _, e := range append(s.events, scriptEvent{time.Since(s.began), "end"}) {
		// Results are stored after some milliseconds, unless they are the last.
		got = append(got, fmt.Sprint(e.at.Truncate(50*time.Millisecond), " ", e.what))
	}
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("the events are\n%s; want\n%s", got, want)
	}
	return account(t, s.run, s.shelf)
}

// waiting returns an order that waits for its machines.
func waiting(t *testing.T, timeout time.Duration, names ...string) job.Request {
	t.Helper()
	req := request(t, timeout, nil, names...)
	req.Wait = true
	return req
}

// timed returns a waiting order for machine m that is due after some time.
func timed(t *testing.T, due time.Duration) job.Request {
	t.Helper()
	req := waiting(t, time.Minute, "m")
	o, err := call.ParseOrder(req.Signed.Order)
	if err != nil {
		t.Fatal(err)
	}
	o.NotBefore = o.IssuedAt.Add(due)
	req.Signed.Order = o.Marshal()
	return req
}
