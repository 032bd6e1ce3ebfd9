package confd

import (
	"bytes"
	"log/slog"
	"net/netip"
	"sync"
)

// UpcallKind is the reason for an Upcall.
type UpcallKind int

// The kinds of upcalls.
const (
	Replied UpcallKind = 1 + iota // a peer replied
	Expired                       // a request was outstanding for too long; there is no reply
)

// Upcall is the argument of a Callback. It must not be changed.
type Upcall struct {
	Salt       string // the rsalt of the request
	Kind       UpcallKind
	Request    Request
	Reply      Reply      // only with Replied
	ServerIP   netip.Addr // only with Replied
	ServerPort uint16     // only with Replied
	Args       any        // as passed to SendRequest
	Client     *Client
}

// Callback receives replies and expired requests.
type Callback func(*Upcall)

// Filter forwards only the upcalls that matter: a request's first answer, a different answer with a higher
// serial, and its expiry. Use its Upcall method as the callback. It is safe for concurrent use.
type Filter struct {
	next Callback
	log  *slog.Logger

	mu      sync.Mutex
	replies map[string]Reply
	agree   map[string]bool
}

// NewFilter returns a Filter that forwards to next, which is required. log may be nil.
func NewFilter(next Callback, log *slog.Logger) (*Filter, error) {
	if next == nil {
		return nil, ErrCallback
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Filter{next: next, log: log, replies: make(map[string]Reply), agree: make(map[string]bool)}, nil
}

// Consistent reports whether a request's answers with the same serial have all been equal so far. known is
// false if the request has no answer.
func (f *Filter) Consistent(rsalt string) (consistent, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	consistent, known = f.agree[rsalt]
	return consistent, known
}

// Upcall forwards up if it passes the filter.
func (f *Filter) Upcall(up *Upcall) {
	if f.take(up) {
		f.next(up)
	}
}

func (f *Filter) take(up *Upcall) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if up.Kind == Expired {
		delete(f.replies, up.Salt)
		delete(f.agree, up.Salt)
		return true
	}
	old, known := f.replies[up.Salt]
	same := bytes.Equal(old.Answer, up.Reply.Answer) || canonical(old.Answer) == canonical(up.Reply.Answer)
	switch {
	case !known:
		f.replies[up.Salt], f.agree[up.Salt] = up.Reply, true
		return true
	case up.Reply.Serial > old.Serial:
		f.replies[up.Salt] = up.Reply
		if same {
			f.log.Debug("filtering confirming answer with newer serial", "rsalt", up.Salt, "serial", up.Reply.Serial)
		}
		return !same
	case up.Reply.Serial < old.Serial:
		f.log.Debug("filtering outdated answer", "rsalt", up.Salt, "serial", up.Reply.Serial, "newer", old.Serial)
	case !same:
		f.agree[up.Salt] = false
		f.log.Warn("incoherent answers with the same serial", "rsalt", up.Salt, "serial", up.Reply.Serial)
	default:
		f.log.Debug("filtering confirming answer with same serial", "rsalt", up.Salt, "serial", up.Reply.Serial)
	}
	return false
}

// Counter counts the answers to registered requests, and forwards every upcall. Use its Upcall method as
// the callback. It is safe for concurrent use.
type Counter struct {
	next Callback

	mu     sync.Mutex
	counts map[string]int
}

// NewCounter returns a Counter that forwards to next, which is required.
func NewCounter(next Callback) (*Counter, error) {
	if next == nil {
		return nil, ErrCallback
	}
	return &Counter{next: next, counts: make(map[string]int)}, nil
}

// Register starts to count a request's answers. It returns ErrDuplicateRsalt if it already does.
func (n *Counter) Register(rsalt string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, ok := n.counts[rsalt]; ok {
		return ErrDuplicateRsalt
	}
	n.counts[rsalt] = 0
	return nil
}

// AllAnswered reports whether each registered request has an answer; true if there are none. An expired
// request is no longer registered.
func (n *Counter) AllAnswered() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, count := range n.counts {
		if count == 0 {
			return false
		}
	}
	return true
}

// Upcall counts up and forwards it.
func (n *Counter) Upcall(up *Upcall) {
	n.mu.Lock()
	switch count, ok := n.counts[up.Salt]; {
	case !ok:
	case up.Kind == Expired:
		delete(n.counts, up.Salt)
	default:
		n.counts[up.Salt] = count + 1
	}
	n.mu.Unlock()
	n.next(up)
}

// Store keeps the last answer to each request, whatever its serial, until Forget. Use its Upcall method as
// the callback. The zero value is ready to use, and safe for concurrent use.
type Store struct {
	mu   sync.Mutex
	last map[string]*Upcall
}

// Response returns the last answer to a request; false when there is none.
func (s *Store) Response(rsalt string) (*Upcall, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	up, ok := s.last[rsalt]
	return up, ok
}

// Forget drops the answer to a request. Answers never expire otherwise.
func (s *Store) Forget(rsalt string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.last, rsalt)
}

// Upcall keeps an answer.
func (s *Store) Upcall(up *Upcall) {
	if up.Kind != Replied {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = make(map[string]*Upcall)
	}
	s.last[up.Salt] = up
}
