package sessiontable

import (
	"context"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
)

// DefaultPing is the timeout of a ping that has none.
const DefaultPing = 5 * time.Second

// NewPong returns one machine's answer to a ping, or why there is none.
func NewPong(machine string, code call.Code, detail string, took time.Duration) *apipb.Pong {
	return &apipb.Pong{
		Machine: machine, Status: uint32(call.StatusOf(code)), Code: uint32(code), Detail: detail,
		TookUs: uint64(took.Microseconds()),
	}
}

// pinger collects the answers to one ping of many machines.
type pinger struct {
	fleet *Fleet
	id    uint64 // the same call id on every session

	mu      sync.Mutex
	started map[string]time.Time // still awaited
	ready   []*apipb.Pong
	wake    chan struct{} // capacity 1: signals that ready is not empty
}

// Result implements session.Waiter.
func (p *pinger) Result(s *session.Session, _ uint64, _ []byte) {
	p.answer(s.Peer().Name, call.OK, "")
}

// Lost implements session.Waiter. If a newer session has replaced s, the ping is sent again on that one.
func (p *pinger) Lost(s *session.Session, _ uint64, _ error) {
	name := s.Peer().Name
	if newer := p.fleet.Session(name); newer == nil || newer == s || p.fleet.WithSession(name, p.start) != nil {
		p.answer(name, call.SessionLost, "the connection closed before the machine responded")
	}
}

func (p *pinger) start(s *session.Session) error { return s.StartPing(p.id, p) }

func (p *pinger) answer(machine string, c call.Code, detail string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	start, ok := p.started[machine]
	if !ok {
		return
	}
	delete(p.started, machine)
	p.ready = append(p.ready, NewPong(machine, c, detail, time.Since(start)))
	await.Notify(p.wake)
}

func (p *pinger) take() (ready []*apipb.Pong, waiting int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ready, p.ready = p.ready, nil
	return ready, len(p.started)
}

// Ping pings the machines under a new call id, and passes the answers to each as they arrive. Every machine gets
// exactly one pong, even after a timeout.
func (f *Fleet) Ping(
	ctx context.Context, id uint64, machines []string, timeout time.Duration, each func([]*apipb.Pong) error,
) error {
	p := &pinger{fleet: f, id: id, started: make(map[string]time.Time, len(machines)), wake: make(chan struct{}, 1)}
	for _, m := range machines {
		p.mu.Lock()
		p.started[m] = time.Now()
		p.mu.Unlock()
		if f.Session(m) == nil {
			p.answer(m, call.NoSession, f.WhyAway(m))
		} else if err := f.WithSession(m, p.start); err != nil {
			p.answer(m, call.NoSession, "the connection ended: "+err.Error())
		}
	}
	defer p.abandon(timeout) // the caller may leave before the answers come
	late := time.NewTimer(timeout)
	defer late.Stop()
	for {
		ready, waiting := p.take()
		if len(ready) > 0 {
			if err := each(ready); err != nil {
				return err
			}
		}
		if waiting == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.wake:
		case <-late.C:
			p.abandon(timeout)
		}
	}
}

func (p *pinger) abandon(timeout time.Duration) {
	p.mu.Lock()
	missing := make([]string, 0, len(p.started))
	for m := range p.started {
		missing = append(missing, m)
	}
	p.mu.Unlock()
	for _, m := range missing {
		p.answer(m, call.NoAnswer, "no answer within "+timeout.String())
		if s := p.fleet.Session(m); s != nil {
			s.Forget(p.id)
		}
	}
}
