package access

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/time/rate"

	"dominion/api/apierr"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/serving"
)

// cutGrace is how long a revoked operator's request has to say why it ends.
const cutGrace = time.Second

// request is one open request of an operator who came over the network.
type request struct {
	operator string
	Cert     *x509.Certificate
	conn     net.Conn
	share    *share
	cancel   context.CancelCauseFunc
	ended    atomic.Bool
	held     atomic.Int64 // of share.bytes
}

type requestKey struct{}

// RequestFrom returns the request of a context; nil on the socket.
func RequestFrom(ctx context.Context) *request {
	r, _ := ctx.Value(requestKey{}).(*request)
	return r
}

// serveShare serves a request within its operator's share, or returns why it does not.
func (ac *Control) serveShare(h http.Handler, w http.ResponseWriter, r *http.Request, c caller.Caller) error {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	conn, _ := ctx.Value(serving.NetConnKey{}).(net.Conn)
	req := &request{operator: c.Name, Cert: c.Cert, conn: conn, cancel: cancel}
	if !ac.Shares.begin(req) {
		w.Header().Set("Connection", "close")
		return call.Errorf(call.Busy, "this connection is not among the %d that operator %q may have open; try again when a command has ended", operatorConns, c.Name)
	}
	defer func() {
		req.ended.Store(true)
		req.Release()
		ac.Shares.end(req)
	}()
	if reason, revoked := ac.IsRevoked(c.Cert); revoked { // since guard looked, and before cutOperators could see the request
		return ErrRevoked(c.Name, reason)
	}
	pace := func(l *rate.Limiter, n int) error {
		if ac.Shares.contended(c.Name) {
			return l.WaitN(ctx, min(n, l.Burst()))
		}
		return context.Cause(ctx)
	}
	if req.share.open.Load() > unpaced {
		if err := pace(req.share.requests, 1); err != nil {
			return err
		}
	}
	if compressed(r) { // it may unfold to the largest size
		if err := cmp.Or(pace(req.share.reading, serving.MaxRequest), req.hold(operatorBytes/2)); err != nil {
			return err
		}
	}
	r = r.WithContext(context.WithValue(ctx, requestKey{}, req))
	r.Body = &sharedBody{ReadCloser: r.Body, req: req, control: http.NewResponseController(w), pace: pace, toDisk: strings.HasPrefix(r.URL.Path, serving.PathFiles)}
	h.ServeHTTP(w, r)
	return nil
}

func ErrRevoked(operator, reason string) *call.Error {
	return call.Errorf(call.Revoked, "the certificate of operator/%s was revoked: %s", operator, reason)
}

// compressed reports whether a request names a compression in one of the ways that Connect reads.
func compressed(r *http.Request) bool {
	names := []string{r.Header.Get("Content-Encoding"), r.Header.Get("Connect-Content-Encoding"), r.Header.Get("Grpc-Encoding"), r.URL.Query().Get("compression")}
	return slices.Contains(names, "gzip")
}

// hold counts bytes in memory against the operator's share.
func (r *request) hold(n int64) error {
	mine, all := r.held.Add(n), r.share.bytes.Add(n)
	if all > operatorBytes && all > mine {
		r.Release()
		return call.Errorf(call.Busy, "the open requests of operator %q have more than %d MiB together; try again when one has ended", r.operator, operatorBytes>>20)
	}
	return nil
}

func (r *request) Release() { r.share.bytes.Add(-r.held.Swap(0)) }

// cut ends a request with an error. One that hangs in a read or a write loses its connection.
func (r *request) cut(why error) {
	r.cancel(why)
	time.AfterFunc(cutGrace, r.hangUp)
}

func (r *request) hangUp() {
	if t, ok := r.conn.(*tls.Conn); ok && !r.ended.Load() {
		t.NetConn().Close() // without a word: it may not be read
	}
}

// Acquire waits for one of the operator's places for requests that are worked on.
func (r *request) Acquire(ctx context.Context) (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	select {
	case r.share.working <- struct{}{}:
		return func() { <-r.share.working }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// sharedBody reads the body of a request within its operator's share.
type sharedBody struct {
	io.ReadCloser
	req     *request
	control *http.ResponseController
	pace    func(l *rate.Limiter, n int) error
	toDisk  bool // an upload: it takes no memory, and has a deadline of its own
	read    int64
}

// Read implements io.Reader.
func (b *sharedBody) Read(p []byte) (int, error) {
	if !b.toDisk {
		_ = b.control.SetReadDeadline(time.Now().Add(bodyPatience)) // both protocols can
	}
	n, err := b.ReadCloser.Read(p)
	if !b.toDisk && (err == nil || errors.Is(err, io.EOF)) {
		_ = b.control.SetReadDeadline(time.Time{}) // or it would end a long answer
	}
	if b.read += int64(n); b.read <= freeBytes {
		return n, err
	}
	if !b.toDisk {
		if over := b.req.hold(int64(n)); over != nil {
			out, _ := apierr.ToPeer(over)
			return 0, out
		}
	}
	return n, cmp.Or(b.pace(b.req.share.reading, n), err)
}

// ShareInterceptor bounds the requests that are worked on, and tells a revoked operator why his
// stream ends.
type ShareInterceptor struct{}

// WrapUnary implements connect.Interceptor.
func (ShareInterceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		done, err := RequestFrom(ctx).Acquire(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
		return next(ctx, req)
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (ShareInterceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		err := next(ctx, conn)
		if why, cut := errors.AsType[*call.Error](context.Cause(ctx)); cut {
			return why
		}
		if own := apierr.FromPeer(err); own != nil { // of sharedBody
			return own
		}
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (ShareInterceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// BeginVerify lets an operator verify the audit log once at a time.
func (r *request) BeginVerify() (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	if !r.share.verifies.CompareAndSwap(false, true) {
		return nil, call.Errorf(call.Busy, "operator %q has the audit log verified already; try again when that has ended", r.operator)
	}
	return func() { r.share.verifies.Store(false) }, nil
}
