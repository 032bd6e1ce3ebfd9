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
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/stream"
)

// cutGrace is the time that a revoked operator's request gets to send its error.
const cutGrace = time.Second

// request is an operator's open request over the network.
type request struct {
	operator string
	Cert     *x509.Certificate
	Carrier  bool // it carries the bytes of a terminal or tunnel, whose order is another request
	conn     net.Conn
	share    *share
	cancel   context.CancelCauseFunc
	ended    atomic.Bool
	held     atomic.Int64 // its part of share.bytes
}

type requestKey struct{}

// RequestFrom returns the request of a context, or nil on the socket.
func RequestFrom(ctx context.Context) *request {
	r, _ := ctx.Value(requestKey{}).(*request)
	return r
}

// serveShare serves a request within its operator's share, or returns the reason for refusing it.
func (ac *Control) serveShare(h http.Handler, w http.ResponseWriter, r *http.Request, c caller.Caller) error {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	conn, _ := ctx.Value(serving.NetConnKey{}).(net.Conn)
	req := &request{operator: c.Name, Cert: c.Cert, conn: conn, cancel: cancel}
	req.Carrier = strings.HasPrefix(r.URL.Path, stream.Path)
	if !ac.Shares.begin(req) {
		w.Header().Set("Connection", "close")
		return call.Errorf(call.Busy, "too many connections: at most %d are allowed for operator %q; "+
			"try again when a command has finished", operatorConns, c.Name)
	}
	defer func() {
		req.ended.Store(true)
		req.Release()
		ac.Shares.end(req)
	}()
	if reason, revoked := ac.IsRevoked(c.Cert); revoked { // revoked after callerOf, but before CutRevokedRequests could see the request
		return ErrRevoked(c.Name, reason)
	}
	if pki.IsSignOn(c.Cert) { // The provider has vouched for no more than this time.
		ended := call.Errorf(call.Denied, "the login of %s has expired; run: dominion login --sso", c.Name)
		defer time.AfterFunc(time.Until(c.Cert.NotAfter), func() { req.cut(ended) }).Stop()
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
	if compressed(r) { // it may decompress to the maximum size
		if err := cmp.Or(pace(req.share.reading, serving.MaxRequest), req.hold(operatorBytes/2)); err != nil {
			return err
		}
	}
	r = r.WithContext(context.WithValue(ctx, requestKey{}, req))
	r.Body = &sharedBody{ReadCloser: r.Body, req: req, control: http.NewResponseController(w), pace: pace, toDisk: strings.HasPrefix(r.URL.Path, serving.PathFiles)}
	h.ServeHTTP(w, r)
	return nil
}

// ErrRevoked returns the error for a revoked operator's request.
func ErrRevoked(operator, reason string) *call.Error {
	return call.Errorf(call.Revoked, "the certificate of operator/%s was revoked: %s", operator, reason)
}

// compressed reports whether a request declares gzip in any of the places that Connect reads.
func compressed(r *http.Request) bool {
	names := []string{r.Header.Get("Content-Encoding"), r.Header.Get("Connect-Content-Encoding"), r.Header.Get("Grpc-Encoding"), r.URL.Query().Get("compression")}
	return slices.Contains(names, "gzip")
}

// hold counts bytes in memory against the operator's share.
func (r *request) hold(n int64) error {
	mine, all := r.held.Add(n), r.share.bytes.Add(n)
	if all > operatorBytes && all > mine {
		r.Release()
		return call.Errorf(call.Busy, "the running requests of operator %q exceed %d MiB in total; try again when "+
			"one has finished", r.operator, operatorBytes>>20)
	}
	return nil
}

// Release returns the request's bytes to the operator's share.
func (r *request) Release() { r.share.bytes.Add(-r.held.Swap(0)) }

// cut cancels a request with an error. A request that is stuck in I/O loses its connection.
func (r *request) cut(why error) {
	r.cancel(why)
	time.AfterFunc(cutGrace, r.hangUp)
}

func (r *request) hangUp() {
	if t, ok := r.conn.(*tls.Conn); ok && !r.ended.Load() {
		t.NetConn().Close() // skip the TLS alert: the peer may not be reading
	}
}

// Acquire waits for one of the operator's slots for concurrent requests. A nil request has no limit.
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
		_ = b.control.SetReadDeadline(time.Now().Add(bodyPatience)) // HTTP/1 and HTTP/2 both support it
	}
	n, err := b.ReadCloser.Read(p)
	if !b.toDisk && (err == nil || errors.Is(err, io.EOF)) {
		_ = b.control.SetReadDeadline(time.Time{}) // or the deadline would cut a long response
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

// ChargeBody counts the bytes to which a request's body has expanded as if they had been read.
func ChargeBody(r *http.Request, bytes int) error {
	if b, ok := r.Body.(*sharedBody); ok {
		return b.pace(b.req.share.reading, bytes)
	}
	return nil
}

// ShareInterceptor limits concurrent unary requests and tells a revoked operator why a stream ends.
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
		if own := apierr.FromPeer(err); own != nil { // an error from sharedBody
			return own
		}
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (ShareInterceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// BeginVerify limits an operator to one verification of the audit log at a time.
func (r *request) BeginVerify() (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	if !r.share.verifies.CompareAndSwap(false, true) {
		return nil, call.Errorf(call.Busy, "operator %q is already verifying the audit log; "+
			"try again when that has finished", r.operator)
	}
	return func() { r.share.verifies.Store(false) }, nil
}
