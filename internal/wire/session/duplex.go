package session

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"dominion/call"
)

// MethodAttach asks a machine, or the sub-overlord on the way to it, for the two streams that carry a
// terminal or tunnel. See Session.Attach.
const MethodAttach = "session.attach"

// MaxDuplexWindow replaces MaxWindow for the streams of a Duplex, in bytes.
const MaxDuplexWindow = 8 << 20

// nearDuplexWindow is as far as their windows grow on a short link.
const nearDuplexWindow = 1 << 20

// AttachArgs are the arguments of MethodAttach.
type AttachArgs struct {
	Job    string `json:"job"`
	Window int    `json:"window"` // most bytes in flight in each direction; MinWindow to MaxDuplexWindow

	// First has the first bytes of the stream. Such a call may overtake its order, so the peer waits for that.
	// IsBelow tells it that the order is for a machine below it.
	First   []byte `json:"first,omitempty"`
	IsBelow bool   `json:"below,omitempty"`
}

// MethodEnrolment asks a sub-overlord for proof that the certificate of a job's machine is on an audit log.
const MethodEnrolment = "session.enrolment"

// The streams of MethodAttach.
const (
	upStream   = "up"   // to the operator
	downStream = "down" // to the machine
)

// Duplex is a pair of streams, one for each direction. It has no half-close. The owner must close it.
type Duplex struct {
	in, out *Stream
	pulled  *Pulled // nil on the side that was called
	closed  sync.Once
}

func newDuplex(in, out *Stream, window int) *Duplex {
	window = min(window, MaxDuplexWindow)
	in.setMaxWindow(min(window, nearDuplexWindow), window) // The sender asks for more if the link needs it.
	out.setMaxWindow(MaxDuplexWindow, MaxDuplexWindow)     // the peer grants more than MinWindow only after the first write
	in.s.wire.duplexes.Add(1)
	return &Duplex{in: in, out: out}
}

func (st *Stream) setMaxWindow(near, long int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.maxWindow, st.maxLongWindow = near, long
}

// Attach calls MethodAttach, and returns once the peer has accepted. ctx bounds only this wait. A refusal
// is a *call.Error with the peer's code.
func (s *Session) Attach(ctx context.Context, args AttachArgs) (*Duplex, error) {
	b, err := json.Marshal(args)
	if err != nil {
		return nil, fmt.Errorf("encode arguments: %w", err)
	}
	p, err := s.Pull(ctx, MethodAttach, b, upStream)
	if err != nil {
		return nil, err
	}
	out, err := s.Open(context.WithoutCancel(ctx), p.id, downStream)
	if err != nil {
		p.Close()
		return nil, err
	}
	d := newDuplex(p.stream, out, args.Window)
	d.pulled = p
	return d, nil
}

// AcceptAttach accepts the peer's call id of MethodAttach. ctx bounds only the wait for the peer's stream.
// The call still needs its Reply.
func (s *Session) AcceptAttach(ctx context.Context, id uint64, window int) (*Duplex, error) {
	down := make(chan *Stream, 1)
	s.mu.Lock()
	if s.attaching == nil {
		s.attaching = make(map[uint64]chan<- *Stream)
	}
	s.attaching[id] = down
	s.mu.Unlock()
	out, err := s.Open(context.WithoutCancel(ctx), id, upStream)
	if err == nil {
		select {
		case in := <-down:
			return newDuplex(in, out, window), nil
		case <-out.done:
		case <-ctx.Done():
		}
		out.Close()
		err = call.Errorf(call.Unavailable, "the overlord did not open its half of the two-way stream")
	}
	if s.takeAttaching(id) == nil { // the reader is handing the stream over
		(<-down).Close()
	}
	return nil, err
}

func (s *Session) takeAttaching(id uint64) chan<- *Stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	down := s.attaching[id]
	delete(s.attaching, id)
	return down
}

// openedDown passes the peer's stream to the AcceptAttach that waits for it. It runs on the reader.
func (s *Session) openedDown(st *Stream) {
	if down := s.takeAttaching(st.callID); down != nil {
		st.Accept()
		down <- st
	}
}

// Read implements io.Reader.
func (d *Duplex) Read(p []byte) (int, error) { return d.in.Read(p) }

// Write implements io.Writer.
func (d *Duplex) Write(p []byte) (int, error) { return d.out.Write(p) }

// Done is closed when either side has closed the pair, or the session has ended.
func (d *Duplex) Done() <-chan struct{} { return d.in.done }

// Err returns the reason for Done.
func (d *Duplex) Err() error {
	d.in.mu.Lock()
	defer d.in.mu.Unlock()
	return d.in.err
}

// Context returns a context that also ends at Done, with Err as its cause. The caller must call stop.
func (d *Duplex) Context(parent context.Context) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() { // ends with stop at the latest
		select {
		case <-d.Done():
			cancel(d.Err())
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// Close ends both streams and never fails.
func (d *Duplex) Close() error {
	d.CloseWithReason("")
	return nil
}

// CloseWithReason ends both streams. The peer gets the reason in a *StreamError.
func (d *Duplex) CloseWithReason(reason string) {
	d.closed.Do(func() { d.in.s.wire.duplexes.Add(-1) })
	d.out.CloseWithReason(reason)
	d.in.CloseWithReason(reason)
	if d.pulled != nil {
		d.pulled.Close()
	}
}
