package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/ttymode"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/stream"
)

const (
	openTime   = 2 * time.Minute // for a stream to open
	resultTime = 5 * time.Second // for the job's result, which says why a stream broke
	leaveTime  = 2 * time.Second // for the job to end after Close
)

// StreamOptions configure OpenStream.
type StreamOptions struct {
	Columns, Rows uint16 // the first size of a terminal
	// Terminal is the user's own terminal, before it is made raw. The one on the machine gets its modes, such as the
	// key that erases. It may be nil.
	Terminal *os.File
	// Dir keeps the keys of machines and the checkpoints of audit logs; empty: ContextsDir().
	Dir string
	// OnNewKey receives a message for the user when a machine's key is seen for the first time, or has
	// changed, and an audit log vouches for it. The message is not escaped. It may be nil.
	OnNewKey func(message string)
	// WriteEarly makes OpenStream return without waiting for the machine to begin, so that the first input saves a
	// round trip. Read then reports a failure to begin, such as a closed port, and Recorded stays false.
	WriteEarly bool
	// KeepSpare dials a connection for the next stream, and keeps it for less than a minute. That stream saves a round
	// trip.
	KeepSpare bool
}

// Stream is a terminal or tunnel, encrypted and authenticated from the operator to the machine. One
// goroutine may call Read and Wait while others write.
type Stream struct {
	Machine  string
	Job      call.JobID
	Recorded bool // the machine records the output

	inner  *stream.Operator
	cut    context.CancelFunc // closes the carrier, and stops watching the job
	closed atomic.Bool

	waiting chan struct{} // capacity 1: the machine waits for the stream
	over    chan struct{} // closed when the job has ended, or is no longer watched
	failure error         // of the job; set before over is closed
}

// OpenStream orders a method that opens a stream, such as "tunnel.connect" with {"port": 22}, and returns
// once the machine has begun. The target must be a single machine. ctx bounds only the opening. The caller
// must close the stream.
//
// It remembers each machine's key. A new key needs proof that its certificate is on an audit log; without
// one the error has the code Denied, and the machine starts nothing.
func (c *Client) OpenStream(ctx context.Context, method string, args any, opt StreamOptions) (*Stream, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, openTime, call.Errorf(call.Timeout, "the stream did not open within %s", openTime))
	defer cancel()
	life, cut := context.WithCancel(context.WithoutCancel(ctx))
	keep := context.AfterFunc(ctx, cut)
	s := &Stream{cut: cut, waiting: make(chan struct{}, 1), over: make(chan struct{})}
	spare := c.conn.takeSpare(life)
	if opt.KeepSpare {
		c.conn.prepareSpare(life)
	}

	shaken := make(chan handshake, 1)
	one := *c
	one.onSigned = func(job *Job) {
		s.Job, s.Machine = job.ID, job.Names[0]
		go func() { shaken <- s.shakeHands(life, c.conn, spare) }() // It ends with cut at the latest.
	}
	one.opt.Limit, one.opt.Stream, one.opt.Reconnect, one.opt.Approval = 1, true, -1, AskNobody
	job, err := one.Call(life, method, args)
	if err != nil {
		cut()
		return nil, await.OrCause(ctx, err)
	}
	go s.watch(job) // ends with cut at the latest

	if s.Job.IsZero() { // Nothing was ordered, and the job's only result says why.
		shaken <- handshake{err: stream.ErrCut}
	}
	if err = s.explain(s.start(life, c.conn, <-shaken, method, opt)); err == nil && keep() {
		return s, nil
	}
	if err = await.OrCause(ctx, err); !await.Closed(s.over) || ctx.Err() != nil { // the machine may still wait
		last, stop := context.WithTimeout(context.WithoutCancel(ctx), leaveTime)
		defer stop()
		_, _ = job.Cancel(last) // otherwise the machine gives up by itself
	}
	cut()
	<-s.over
	return nil, err
}

func setupOf(method string, opt StreamOptions) stream.Setup {
	setup := stream.Setup{Size: stream.Size{Columns: opt.Columns, Rows: opt.Rows}}
	if method == stream.MethodTerminal {
		setup.Window = stream.TerminalWindow
	}
	if opt.Terminal != nil {
		setup.Modes = ttymode.Read(int(opt.Terminal.Fd()))
	}
	return setup
}

// watch follows the job. The machine's first live output says that it waits for the stream.
func (s *Stream) watch(job *Job) {
	defer s.cut()
	defer close(s.over)
	defer job.Close()
	for e, err := range job.Events() {
		if err != nil && s.failure == nil {
			s.failure = err
		}
		switch e := e.(type) {
		case *Output:
			await.Notify(s.waiting)
		case *Group:
			if e.Code != call.OK && (s.Machine == "" || slices.Contains(e.Names, s.Machine)) {
				s.failure = failureOf(e)
			}
		}
	}
}

func failureOf(g *Group) error {
	e := &call.Error{Code: g.Code, Detail: g.Detail}
	if len(g.Names) > 0 {
		e.Node = g.Names[0]
	}
	return e
}

// A handshake is the outcome of shakeHands.
type handshake struct {
	inner *stream.Operator
	key   machineKey
	link  *stream.Link // link is nil on the overlord's socket.
	err   error
}

// shakeHands connects to the machine while the order is on its way. The machine starts nothing yet. The carrier closes
// when life ends.
func (s *Stream) shakeHands(life context.Context, c *Conn, spare *spare) handshake {
	key, cert, err := c.Signer()
	if err != nil {
		return handshake{err: err}
	}
	root, err := c.Root()
	if err != nil {
		return handshake{err: err}
	}
	trust, err := pki.NewTrust(root)
	if err != nil {
		return handshake{err: err}
	}

	below := &carrier{cut: s.cut, open: func(first []byte) (upgraded, error) {
		return c.requestStream(life, spare, s.waiting, streamRequest{job: s.Job, first: first})
	}}
	own := tls.Certificate{Certificate: [][]byte{cert}, PrivateKey: key}
	inner, leaf, err := stream.Dial(life, below, s.Job, own, trust, s.Machine)
	if err != nil {
		return handshake{err: cmp.Or(below.failure, err)}
	}
	shown := machineKey{job: s.Job, name: s.Machine, leaf: leaf, root: root}
	return handshake{inner: inner, key: shown, link: below.link}
}

// start checks the machine's key, and lets the machine carry out the order.
func (s *Stream) start(life context.Context, c *Conn, h handshake, method string, opt StreamOptions) (err error) {
	if h.err != nil {
		return h.err
	}
	if err := c.checkMachineKey(life, h.key, opt); err != nil {
		return err
	}
	if h.link != nil {
		if err := h.link.Unwrap(); err != nil {
			return err
		}
	}

	s.inner = h.inner
	if opt.WriteEarly {
		return s.inner.SendStart(setupOf(method, opt))
	}
	s.Recorded, err = s.inner.Start(setupOf(method, opt))
	return err
}

// explain replaces the error of a cut stream with the job's, which has the reason.
func (s *Stream) explain(err error) error {
	switch {
	case !errors.Is(err, stream.ErrCut) && !errors.Is(err, context.Canceled):
		return err
	case s.closed.Load():
		return net.ErrClosed
	}
	late := time.NewTimer(resultTime)
	defer late.Stop()
	select {
	case <-s.over:
		if s.failure != nil {
			return s.failure
		}
	case <-late.C:
	}
	return call.Errorf(call.Unavailable, "the connection to %s was lost", s.Machine)
}

// Read returns the machine's output. It returns io.EOF only if the machine itself has ended the output, so
// nobody on the way can cut it unnoticed.
func (s *Stream) Read(p []byte) (int, error) {
	n, err := s.inner.Read(p)
	return n, s.explain(err)
}

// Write sends input. It blocks while the machine does not read.
func (s *Stream) Write(p []byte) (int, error) {
	n, err := s.inner.Write(p)
	return n, s.explain(err)
}

// CloseWrite ends the input of a tunnel. The output goes on.
func (s *Stream) CloseWrite() error { return s.explain(s.inner.CloseWrite()) }

// Resize changes the size of a terminal.
func (s *Stream) Resize(columns, rows uint16) error {
	return s.explain(s.inner.Resize(stream.Size{Columns: columns, Rows: rows}))
}

// Wait returns the exit status of a terminal's program. For a tunnel it returns 0 once the input has ended
// and is delivered, and 1 if the machine's TCP connection broke. Call it once, after the end of the output.
func (s *Stream) Wait() (int, error) {
	status, err := s.inner.Wait()
	return status, s.explain(err)
}

// WasReset reports whether the server behind a tunnel has ended its output by a reset, so that the output may be
// incomplete. Call it at most once, between the end of the output and Wait.
func (s *Stream) WasReset() bool { return s.inner.WasReset() }

// PortClosed is closed during Wait if the server behind a tunnel has closed its connection altogether, and not only
// ended its output. Further input would be lost, so call CloseWrite then.
func (s *Stream) PortClosed() <-chan struct{} { return s.inner.PortClosed() }

// Close ends the stream and its job, and drops undelivered input. A terminal's program gets SIGHUP. Close
// waits up to 2 s for the job's end, and never fails.
func (s *Stream) Close() error {
	if !s.closed.Swap(true) {
		late := time.AfterFunc(leaveTime, s.cut)
		defer late.Stop()
		_ = s.inner.Leave() // without it the job ends as failed
	}
	<-s.over
	return nil
}
