package session

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
)

// handOver passes a stream that the peer opened to the call that awaits it, or to the Handler.
func (s *Session) handOver(w Waiter, st *Stream) {
	if st.name == downStream { // it belongs to a call of the peer, whose id may equal one of ours
		s.openedDown(st)
		return
	}
	switch w := w.(type) {
	case *callWaiter:
		if st.Name() == resultStream {
			w.open(st)
		}
	case *Pulled:
		w.open(st)
	default:
		s.opt.Handler.Open(s, st)
	}
}

// Pulled is the peer's answer to Pull. Only one goroutine may read at a time. Any goroutine may call
// Close, which ends a blocked Read.
type Pulled struct {
	s    *Session
	id   uint64
	name string
	answers
	opened chan *Stream // capacity 1
	stream *Stream
	closed chan struct{}
	once   sync.Once

	mu   sync.Mutex
	gone bool // further streams are refused
}

// Pull calls one of the session's own methods that answers with a stream of the given name. It returns
// when the peer has opened the stream. ctx bounds this wait, but the peer does not get its timeout. The
// caller closes the result. A refusal is a *call.Error with the peer's code.
func (s *Session) Pull(ctx context.Context, method string, args []byte, name string) (p *Pulled, err error) {
	err = RepeatWhileBusy(ctx, s.direction(), method, func() error {
		p, err = s.pullOnce(ctx, method, args, name)
		return err
	})
	return p, err
}

func (s *Session) pullOnce(ctx context.Context, method string, args []byte, name string) (*Pulled, error) {
	body, err := proto.Marshal(&fleetpb.Call{Method: method, Args: args})
	if err != nil {
		return nil, call.Errorf(call.Invalid, "method %q: %v", method, err)
	}
	id := s.ownID()
	p := &Pulled{s: s, id: id, name: name, answers: make(answers, 1), opened: make(chan *Stream, 1), closed: make(chan struct{})}
	if err := s.start(TypeCall, id, p, body); err != nil {
		return nil, err
	}
	select {
	case p.stream = <-p.opened:
		return p, nil
	case a := <-p.answers:
		select { // the stream may have come before the answer
		case p.stream = <-p.opened:
			p.answers <- a
			return p, nil
		default:
		}
		p.Close()
		if err := p.failure(a); err != nil {
			return nil, err
		}
		return nil, &call.Error{Code: call.Internal, Node: s.peer.Name, Detail: "the peer responded without opening " +
			"a stream"}
	case <-ctx.Done():
		p.Close()
		return nil, context.Cause(ctx)
	}
}

// open accepts the stream, but not a second one or one of another name. It runs on the reader.
func (p *Pulled) open(st *Stream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone || st.Name() != p.name {
		return
	}
	p.gone = true
	p.opened <- st
	st.Accept()
}

// failure returns the error in an answer, or nil.
func (p *Pulled) failure(a answer) error {
	switch {
	case a.err != nil:
		return a.err
	case a.result.Code != 0:
		return &call.Error{Code: call.Code(a.result.Code), Node: p.s.peer.Name, Detail: a.result.Detail}
	}
	return nil
}

// answerTime is how long the answer may take after the end of its stream.
const answerTime = 10 * time.Second

// Read implements io.Reader. It returns io.EOF when the peer has sent everything and reported success, a
// *call.Error if the call failed, and ErrStreamClosed after Close.
func (p *Pulled) Read(b []byte) (int, error) {
	n, err := p.stream.Read(b)
	if n > 0 || err == nil || errors.Is(err, ErrStreamClosed) {
		return n, err
	}
	late := time.NewTimer(answerTime)
	defer late.Stop()
	select {
	case a := <-p.answers:
		p.answers <- a // for the next Read
		if fail := p.failure(a); fail != nil {
			return 0, fail
		}
		if !errors.Is(err, io.EOF) {
			return 0, &call.Error{Code: call.Internal, Node: p.s.peer.Name, Detail: err.Error()}
		}
		return 0, io.EOF
	case <-p.closed:
		return 0, ErrStreamClosed
	case <-late.C:
		return 0, &call.Error{Code: call.NoAnswer, Node: p.s.peer.Name, Detail: "the peer closed its stream without " +
			"sending a response"}
	}
}

// Close tells the peer to stop sending. It never fails.
func (p *Pulled) Close() error {
	p.once.Do(func() {
		close(p.closed)
		if p.s.Forget(p.id) {
			_ = p.s.Cancel(p.id, notWaiting) // fails only if the session is over
		}
		p.mu.Lock()
		p.gone = true
		p.mu.Unlock()
		select {
		case st := <-p.opened:
			st.CloseWithReason(notWaiting)
		default:
		}
		if p.stream != nil {
			p.stream.CloseWithReason(notWaiting)
		}
	})
	return nil
}
