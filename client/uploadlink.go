package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"

	records "dominion/internal/wire/batch"
	"dominion/internal/wire/pace"
)

const (
	// largeUpload is the size from which a connection of its own saves more round trips than its handshakes take.
	largeUpload = 1 << 20
	// headTime limits the wait for that many bytes. Gigabytes of zeros may shrink to less, while machines wait for them.
	headTime = time.Second
	// The overlord has reportWait for each report of an arrival, and after the last one storeWait for its answer.
	reportWait = 45 * time.Second
	storeWait  = 2 * time.Minute
	// idleUpload is how long a connection waits for the next upload. It has no pings that would notice a break.
	idleUpload = 10 * time.Second
)

// uploads sends large request bodies over HTTP/1.1 connections of their own, at the pace of the link. The small window
// of HTTP/2 does not slow them, and orders, heartbeats and cancellations do not wait behind them.
type uploads struct {
	// isOffered tells whether the overlord reports arrivals. A question precedes each large upload.
	isOffered atomic.Bool
	transport atomic.Pointer[http.Transport] // transport dials with the newest certificate.
}

func newUploads(dial func(context.Context) (net.Conn, error)) *uploads {
	tr := &http.Transport{DisableCompression: true, IdleConnTimeout: idleUpload, WriteBufferSize: 2 * pace.ReportEvery}
	tr.DialTLSContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn}, nil
	}
	u := new(uploads)
	u.transport.Store(tr)
	return u
}

// renew makes later uploads use new connections. Those in use close after idleUpload. u may be nil.
func (u *uploads) renew() {
	if u != nil {
		u.transport.Swap(u.transport.Load().Clone()).CloseIdleConnections()
	}
}

// send sends a request with a body. A small one goes over the shared transport.
func (u *uploads) send(shared *http.Transport, r *http.Request) (*http.Response, error) {
	head, isSmall, err := readHead(r.Body)
	if err != nil {
		_ = r.Body.Close()
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(head, r.Body), r.Body}

	if isSmall {
		return shared.RoundTrip(r)
	}
	return u.sendPaced(r)
}

// readHead reads the beginning of a body, and reports whether that was all.
func readHead(body io.Reader) (head *bytes.Buffer, isWhole bool, err error) {
	head = new(bytes.Buffer)
	for began := time.Now(); err == nil && head.Len() < largeUpload && time.Since(began) < headTime; {
		_, err = io.CopyN(head, body, 4<<10)
	}
	if err == io.EOF { //nolint:errorlint // An error that wraps it is no end.
		return head, true, nil
	}
	return head, false, err
}

// sendPaced may change r.
func (u *uploads) sendPaced(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	sending, stopSending := context.WithCancel(ctx)
	body := &pacedBody{ReadCloser: r.Body, sender: pace.NewBulkSender(), stopped: sending.Done()}
	body.silence = time.AfterFunc(reportWait, func() {
		cancel(errors.New("the overlord stopped responding during an " +
			"upload"))
	})
	defer body.silence.Stop()

	trace := &httptrace.ClientTrace{
		Got1xxResponse: body.takeReport,
		GotConn: func(info httptrace.GotConnInfo) {
			// After a break, the transport waits for the body's Read before it returns the error.
			if conn, ok := info.Conn.(*watchedConn); ok {
				conn.onClose.Store(&stopSending)
			}
		},
	}
	r = r.WithContext(httptrace.WithClientTrace(ctx, trace))
	r.Body, r.GetBody = body, nil
	r.Header.Set(pace.OfferHeader, "1")

	resp, err := u.transport.Load().RoundTrip(r)
	if err != nil {
		stopSending()
		cancel(err)
		return nil, context.Cause(ctx) // After a cancellation, the transport may return the error of the body.
	}
	resp.Body = &answerBody{ReadCloser: resp.Body, cancel: cancel}
	return resp, nil
}

// watchedConn tells the upload that uses it when the transport closes it.
type watchedConn struct {
	net.Conn
	onClose atomic.Pointer[context.CancelFunc]
}

// Write implements net.Conn. It sends all TLS records of p with one system call.
func (c *watchedConn) Write(p []byte) (int, error) { return records.Write(c.Conn, p) }

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	if onClose := c.onClose.Load(); onClose != nil {
		(*onClose)()
	}
	return c.Conn.Close()
}

// pacedBody yields its bytes as fast as the overlord reports their arrival.
type pacedBody struct {
	io.ReadCloser
	sender  *pace.Sender
	stopped <-chan struct{}
	silence *time.Timer

	unmarked int // unmarked is the bytes since the last multiple of pace.ReportEvery.

	mu             sync.Mutex
	sent, reported int64
	isSent         bool
}

// noteProgress restarts the wait for the overlord. The long one begins when no report is due any more.
func (b *pacedBody) noteProgress(sent int, reported int64, isSent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sent, b.reported, b.isSent = b.sent+int64(sent), max(b.reported, reported), b.isSent || isSent
	if b.isSent && b.sent-b.reported <= pace.ReportEvery {
		b.silence.Reset(storeWait)
	} else {
		b.silence.Reset(reportWait)
	}
}

// Read implements io.Reader.
func (b *pacedBody) Read(p []byte) (int, error) {
	if b.unmarked == 0 && b.sender.AwaitRoom(b.stopped) == 0 {
		return 0, errors.New("the connection closed during an upload")
	}

	n, err := b.ReadCloser.Read(p[:min(len(p), pace.ReportEvery-b.unmarked)])
	b.unmarked += n
	if b.unmarked == pace.ReportEvery { // Marks may only stand where the overlord reports.
		b.sender.Send(b.unmarked)
		b.unmarked = 0
	}
	b.noteProgress(n, 0, err != nil)
	return n, err
}

func (b *pacedBody) takeReport(_ int, header textproto.MIMEHeader) error {
	offset, arrival, err := pace.ParseArrival(header.Get(pace.ArrivalHeader))
	if err != nil {
		return err
	}
	if !b.sender.Confirm(offset, arrival) {
		return fmt.Errorf("%w: the overlord acknowledged %d bytes, which does not match what was sent",
			pace.ErrMalformed, offset)
	}
	b.noteProgress(0, offset, false)
	return nil
}

// answerBody releases the context of its request.
type answerBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

// Close implements io.Closer.
func (b *answerBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
