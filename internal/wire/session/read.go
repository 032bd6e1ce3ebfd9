package session

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/truncate"
)

// next reads one frame. If the returned array is not nil, it holds the body and is from bufPool.
func (s *Session) next(head []byte) (Header, []byte, *[bufSize]byte, error) {
	if _, err := io.ReadFull(s.conn, head); err != nil {
		return Header{}, nil, nil, err
	}
	h, err := ParseHeader(head)
	if err != nil {
		return Header{}, nil, nil, err
	}
	body, pooled, err := readBody(s.conn, h.Length)
	if err != nil && pooled != nil {
		bufPool.Put(pooled)
		pooled = nil
	}
	return h, body, pooled, err
}

func (s *Session) read() error {
	head := make([]byte, HeaderSize)
	for {
		h, body, pooled, err := s.next(head)
		if err != nil {
			return s.readError(err)
		}
		if s.closing.Load() {
			if pooled != nil {
				bufPool.Put(pooled)
			}
			return s.Err()
		}
		s.last.Store(int64(time.Since(s.since)))
		kept, err := s.handle(h, body, pooled)
		if pooled != nil && !kept {
			bufPool.Put(pooled)
		}
		if err != nil {
			return s.protocolError(err)
		}
	}
}

func (s *Session) readError(err error) error {
	switch {
	case errors.Is(err, ErrProtocol):
		return s.protocolError(err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the peer closed the connection: %w", io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("read from the peer: %w", err)
}

// handle acts on one frame. kept reports whether a stream has taken over pooled. An error is a breach of
// the protocol and wraps ErrProtocol.
func (s *Session) handle(h Header, body []byte, pooled *[bufSize]byte) (kept bool, err error) {
	switch h.Type {
	case TypeResult, TypePong:
		s.onAnswer(h, body)
	case TypeData:
		return s.onData(h.ID, body, pooled)
	case TypeCredit:
		return false, s.onCredit(h.ID, body)
	case TypeCall:
		if pooled != nil { // the call outlives the frame
			body = bytes.Clone(body)
		}
		return false, s.onCall(h.ID, body)
	case TypePing:
		if !s.opt.Answer {
			s.pinged.Store(s.last.Load())
		}
		_ = s.write(TypePong, h.ID, body) // an error ends the reader soon
	case TypeAck:
		a := new(fleetpb.Ack)
		if err := decode(h.Type, body, a); err != nil {
			return false, err
		}
		s.opt.Handler.Ack(s, h.ID, a)
	case TypeOpen:
		return false, s.onOpen(h.ID, body)
	case TypeClose:
		return false, s.onClose(h.ID, body)
	case TypeCancel:
		return false, s.onCancel(h.ID, body)
	case TypeGoaway:
		if err := s.onGoaway(body); errors.Is(err, ErrProtocol) {
			return false, err
		}
	case TypeHello:
		return false, fmt.Errorf("%w: a second HELLO", ErrProtocol)
	default:
		return false, s.handlePaced(h, body)
	}
	return false, nil
}

func (s *Session) onAnswer(h Header, body []byte) {
	s.mu.Lock()
	w, ok := s.waiters[h.ID]
	if ok && w.ping == (h.Type == TypePong) {
		delete(s.waiters, h.ID)
	} else {
		ok = false
	}
	s.mu.Unlock()
	if ok {
		s.pool.release(int(w.advance))
	}
	switch {
	case !ok:
		if h.ID != 0 { // 0 is the heartbeat's id
			s.stats.Late.Add(1)
		}
	case w.ping:
		w.Result(s, h.ID, nil)
	default:
		w.Result(s, h.ID, body)
	}
}

// onCall keeps body.
func (s *Session) onCall(id uint64, body []byte) error {
	c, err := decodeCall(body)
	if err != nil {
		return err
	}
	s.mu.Lock()
	if _, dup := s.inbound[id]; dup {
		s.mu.Unlock()
		return fmt.Errorf("%w: a CALL frame reuses the id %d of a pending call", ErrProtocol, id)
	}
	refusal := call.OK
	switch {
	case s.leaving:
		refusal = call.Unavailable
	case len(s.inbound) >= s.limits.Calls, s.feignsBusy(c.Method):
		refusal = call.Busy
	default:
		if s.inbound == nil {
			s.inbound = make(map[uint64]int)
		}
		s.inbound[id] = s.acceptAdvance(c)
	}
	s.mu.Unlock()
	switch refusal {
	case call.OK:
		s.opt.Handler.Call(s, id, c)
	case call.Busy:
		s.stats.Busy.Add(1)
		_ = s.write(TypeResult, id, encode(&fleetpb.Result{Code: uint32(refusal), Detail: fmt.Sprintf("too many pending calls in this session (the limit is %d)", s.limits.Calls)}))
	default:
		_ = s.write(TypeResult, id, encode(&fleetpb.Result{Code: uint32(refusal), Detail: "the session is ending"}))
	}
	return nil
}

func (s *Session) onCancel(id uint64, body []byte) error {
	if err := decode(TypeCancel, body, new(fleetpb.Cancel)); err != nil {
		return err
	}
	s.mu.Lock()
	_, pending := s.inbound[id]
	s.mu.Unlock()
	if pending {
		s.opt.Handler.Cancel(s, id)
	}
	return nil
}

// onGoaway records the peer's reason and returns it as an error.
func (s *Session) onGoaway(body []byte) error {
	m := new(fleetpb.Goaway)
	if err := decode(TypeGoaway, body, m); err != nil {
		return err
	}
	retry := time.Duration(min(m.RetryAfterMs, uint64(time.Hour/time.Millisecond))) * time.Millisecond
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = true
	s.gone = &Goaway{Code: call.Code(m.Code), Reason: truncate.Bytes(m.Reason, MaxReason), RetryAfter: retry}
	return s.gone
}

// decode reads a frame's body. The error wraps ErrProtocol. Unknown fields are dropped, because a HELLO
// stays in memory as long as its session.
func decode(t Type, body []byte, m proto.Message) error {
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, m); err != nil {
		return fmt.Errorf("%w: %s: %v", ErrProtocol, t, err)
	}
	return nil
}

// DecodeResult reads the body that a Waiter got. The error wraps ErrProtocol, and the caller should then
// end the session with Close(call.Invalid, …).
func DecodeResult(body []byte) (*fleetpb.Result, error) {
	r := new(fleetpb.Result)
	if err := decode(TypeResult, body, r); err != nil {
		return nil, err
	}
	if len(r.Output) > MaxOutput || len(r.Detail) > MaxDetail {
		return nil, fmt.Errorf("%w: the RESULT frame is too large: %d bytes of output and %d bytes of detail",
			ErrProtocol, len(r.Output), len(r.Detail))
	}
	return r, nil
}
