package stream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
)

// exitTime is how long WasReset waits for the EXIT that a machine of version 1 sends right after END.
const exitTime = 250 * time.Millisecond

// Operator is the operator's end of a stream. One goroutine may call Read and Wait while others send.
// Closing the carrier ends all of them.
type Operator struct {
	conn
	ready bool   // ready reports whether READY was read.
	rest  []byte // of the last DATA frame
	ended bool   // the machine has sent END or RESET
	reset bool   // It was RESET.

	exited  chan struct{} // It is nil unless WasReset has begun to wait for EXIT, which sets the next two fields.
	status  int
	exitErr error

	window   int64        // It is zero if the output has no limit.
	consumed atomic.Int64 // So many bytes were read since the last CREDIT.
	renewing atomic.Bool  // A goroutine is sending CREDIT.
	closed   chan struct{}
}

// Dial makes the handshake with a machine, and returns the machine's certificate. The certificate is
// valid and has the machine's name, but an overlord may have made it: check its key before you call Start.
func Dial(ctx context.Context, rw io.ReadWriteCloser, job call.JobID, own tls.Certificate, trust *pki.Trust, machine string) (*Operator, *x509.Certificate, error) {
	cfg := tlsConfig(job, own, func(cs tls.ConnectionState) error {
		v, err := trust.Verify(cs.PeerCertificates, time.Now())
		if err == nil && (v.Identity.Name != machine || v.Identity.Role == pki.Operator) { // a sub-overlord is a machine too
			err = fmt.Errorf("%s responded instead of the machine %s", v.Identity, machine)
		}
		return err
	})
	o := &Operator{closed: make(chan struct{})}
	if err := o.handshake(ctx, tls.Client, rw, cfg); err != nil {
		return nil, nil, err
	}
	return o, o.tls.ConnectionState().PeerCertificates[0], nil
}

// Start lets the machine carry out the order, and waits until it has begun. It reports whether the machine
// records its output.
func (o *Operator) Start(s Setup) (recorded bool, err error) {
	if err := o.SendStart(s); err != nil {
		return false, err
	}
	return o.awaitReady()
}

// SendStart is Start without the wait. Input may follow at once, and Read fails if the machine cannot begin.
func (o *Operator) SendStart(s Setup) (err error) {
	if o.v2 && len(s.Modes) > 0 {
		err = o.send(frameModes, s.Modes)
	}
	if o.v2 && s.Window > 0 && err == nil {
		o.window = int64(s.Window)
		err = o.send(frameCredit, encodeCredit(o.window))
	}
	if err != nil {
		return err
	}
	return o.send(frameStart, s.encode())
}

func (o *Operator) awaitReady() (recorded bool, err error) {
	body, err := o.expect(frameReady)
	o.ready = err == nil
	return o.ready && body[0] == 1, err
}

// Read returns the machine's output. It returns io.EOF only if the machine itself has ended the output.
func (o *Operator) Read(p []byte) (int, error) {
	if !o.ready {
		if _, err := o.awaitReady(); err != nil {
			return 0, err
		}
	}
	buf := &o.in
	if len(p) >= MaxData { // saves the copy
		buf = (*[MaxData]byte)(p)
	}
	for len(o.rest) == 0 {
		if o.ended {
			return 0, io.EOF
		}
		switch t, body, err := o.receiveInto(buf); {
		case err != nil:
			return 0, err
		case t == frameData:
			o.rest = body
		case t == frameEnd:
			o.ended = true
		case t == frameReset && o.v2:
			o.ended, o.reset = true, true
		default:
			return 0, unexpected(t)
		}
	}
	n := copy(p, o.rest)
	o.rest = o.rest[n:]
	o.renewCredit(n)
	return n, nil
}

// WasReset reports whether a tunnel's output has ended in a reset. Call it at most once, between io.EOF and Wait.
func (o *Operator) WasReset() bool {
	if o.v2 {
		return o.reset
	}
	o.exited = make(chan struct{})
	go func() { // It ends with the carrier at the latest.
		defer close(o.exited)
		o.status, o.exitErr = o.receiveExit()
	}()
	select {
	case <-o.exited:
		return o.status != 0
	case <-time.After(exitTime):
		return false
	}
}

// Wait returns the exit status. Call it once, after Read has returned io.EOF.
func (o *Operator) Wait() (int, error) {
	if o.exited == nil {
		return o.receiveExit()
	}
	<-o.exited
	return o.status, o.exitErr
}

func (o *Operator) receiveExit() (int, error) {
	for {
		switch t, body, err := o.receive(); {
		case err != nil:
			return 0, err
		case t == frameExit:
			return int(body[0]), nil
		case t == frameClosed && o.v2 && !await.Closed(o.closed):
			close(o.closed)
		default:
			return 0, unexpected(t)
		}
	}
}

// PortClosed is closed during Wait if the machine reports that the port takes no more input.
func (o *Operator) PortClosed() <-chan struct{} { return o.closed }

// CloseWrite ends the input.
func (o *Operator) CloseWrite() error { return o.send(frameEnd, nil) }

// Resize changes the size of the terminal.
func (o *Operator) Resize(size Size) error { return o.send(frameResize, size.encode()) }

// Leave asks the machine to end the call. Without it, the call fails when the carrier closes.
func (o *Operator) Leave() error { return o.send(frameLeave, nil) }
