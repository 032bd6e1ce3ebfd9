package stream

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"dominion/call"
	"dominion/module"
)

// startTime is how long the operator's program may take for the handshake and for checking the machine's key.
const startTime = time.Minute

// Endpoint is the thing on the machine that a stream leads to: a TCP connection, a terminal or a file. One
// goroutine calls Read and Wait, a second one Input, EndInput and Resize, and a third one Close.
type Endpoint interface {
	// Read returns the output. An error other than io.EOF fails the call.
	io.Reader
	// Wait returns the exit status, after the end of the output.
	Wait() byte
	// Input takes bytes from the operator, and drops them if nobody reads them any more. It may block.
	Input(p []byte)
	EndInput()
	Resize(size Size)
	// Close is called once, and ends all other calls.
	Close()
}

// Target tells a Server what to join the operator to.
type Target struct {
	// Open runs only after the operator has proved the key and accepted the machine. Required.
	Open func(size Size, modes []byte) (Endpoint, error)
	// Recorded tells the operator that the output is recorded.
	Recorded bool
	// AwaitClosed runs after the end of the output, until the input has ended too or nobody can read it any more.
	// It reports the latter. It may be nil.
	AwaitClosed func() bool
	// WasReset runs at the end of the output, and reports whether a reset has ended it. It may be nil.
	WasReset func() bool
}

// Server waits for the operator of a running call, and serves the stream to its end. The agent provides it.
type Server func(ctx context.Context, env *module.Env, to Target) error

// errLeft is the orderly end of a stream.
var errLeft = errors.New("the operator has disconnected")

// Serve is the machine's end of a stream. It accepts only the key of signer, the certificate that signed
// the order. It closes rw and the endpoint, and returns nil if the operator left in order.
func Serve(ctx context.Context, rw io.ReadWriteCloser, job call.JobID, own tls.Certificate, signer *x509.Certificate, to Target) error {
	ctx, end := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { <-ctx.Done(); rw.Close() })
	c, cfg := new(conn), tlsConfig(job, own, func(cs tls.ConnectionState) error {
		if !bytes.Equal(cs.PeerCertificates[0].RawSubjectPublicKeyInfo, signer.RawSubjectPublicKeyInfo) {
			return errors.New("the peer's key is not the one that signed the order")
		}
		return nil
	})
	late := time.AfterFunc(startTime, func() {
		end(fmt.Errorf("the operator did not start the stream within %s",
			startTime))
	})
	setup, credit, err := c.awaitStart(ctx, rw, cfg)
	late.Stop()
	var e Endpoint
	if err == nil {
		e, err = to.Open(setup.Size, setup.Modes)
	}
	if err == nil {
		wg.Go(func() { <-ctx.Done(); e.Close() })
		wg.Go(func() {
			if err := c.sendOutput(ctx, e, to, credit); err != nil {
				end(err)
			}
		})
		err = c.takeInput(e, credit)
	}
	end(err)
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, errLeft) {
		return err
	}
	return nil
}

// awaitStart reads the frames up to START. The window is nil if the operator has set none.
func (c *conn) awaitStart(ctx context.Context, rw io.ReadWriteCloser, cfg *tls.Config) (s Setup, w *window, _ error) {
	if err := c.handshake(ctx, tls.Server, rw, cfg); err != nil {
		return s, nil, err
	}
	for {
		switch t, body, err := c.receive(); {
		case err != nil:
			return s, nil, err
		case t == frameStart:
			s.Size = decodeSize(body)
			return s, w, nil
		case t == frameModes && c.v2 && s.Modes == nil:
			s.Modes = bytes.Clone(body)
		case t == frameCredit && c.v2 && w == nil:
			w = &window{wake: make(chan struct{}, 1)}
			w.grant(body)
		default:
			return s, nil, unexpected(t)
		}
	}
}

// sendOutput sends READY, the output, END and EXIT. The end of ctx closes e, and that must not look like an
// orderly end.
func (c *conn) sendOutput(ctx context.Context, e Endpoint, to Target, credit *window) error {
	ready := []byte{0}
	if to.Recorded {
		ready[0] = 1
	}
	if err := c.send(frameReady, ready); err != nil {
		return err
	}
	if _, err := io.CopyBuffer(c, credit.limit(ctx, e), make([]byte, MaxData)); err != nil || ctx.Err() != nil {
		return err
	}
	end := frameEnd
	if to.WasReset != nil && to.WasReset() && c.v2 {
		end = frameReset
	}
	if err := c.send(end, nil); err != nil {
		return err
	}
	if to.AwaitClosed != nil && to.AwaitClosed() && c.v2 {
		if err := c.send(frameClosed, nil); err != nil {
			return err
		}
	}
	if status := e.Wait(); ctx.Err() == nil {
		return c.send(frameExit, []byte{status})
	}
	return nil
}

// takeInput passes the operator's frames to e. Its error is errLeft after LEAVE, and never nil.
func (c *conn) takeInput(e Endpoint, credit *window) error {
	for ended := false; ; {
		switch t, body, err := c.receive(); {
		case err != nil:
			return err
		case t == frameData && !ended:
			credit.passInput(e, body)
		case t == frameCredit && credit != nil:
			credit.grant(body)
		case t == frameEnd && !ended:
			ended = true
			e.EndInput()
		case t == frameResize:
			e.Resize(decodeSize(body))
		case t == frameLeave:
			return errLeft
		default:
			return unexpected(t)
		}
	}
}
