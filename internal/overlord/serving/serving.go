// Package serving has the limits and helpers that the overlord's HTTP servers share.
package serving

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"dominion/api/apierr"
)

type ConnKey struct{}

// NetConnKey is of the connection that a request came by; the socket's is not kept.
type NetConnKey struct{}

// LocalConn marks requests that came over the socket.
type LocalConn struct{ UID uint32 }

// ConnContext notes the connection, and of the socket what its peer is; it is
// http.Server.ConnContext.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return context.WithValue(ctx, NetConnKey{}, c)
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return ctx
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil || credErr != nil {
		return ctx
	}
	return context.WithValue(ctx, ConnKey{}, LocalConn{UID: cred.Uid})
}

// RefuseRequest answers with an error, in the protocol of the request.
func RefuseRequest(w http.ResponseWriter, r *http.Request, err error) {
	if refuse := connect.NewErrorWriter(); refuse.IsSupported(r) {
		out, _ := apierr.ToPeer(err)
		_ = refuse.Write(w, r, out)
		return
	}
	http.Error(w, err.Error(), http.StatusForbidden)
}

// PathFiles is where files come from operators, on the API: see docs/files.md.
const PathFiles = "/files/v1/"

func IPOf(address string) netip.Addr {
	ap, _ := netip.ParseAddrPort(address) // a host name equals no address
	return ap.Addr().Unmap()
}

// Bearer returns the token of a request; empty: it has none.
func Bearer(r *http.Request) string {
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return token
	}
	return ""
}

// QuietLog returns net/http's complaints about its clients to the log, at debug.
func QuietLog(l *slog.Logger) *log.Logger {
	return log.New(lineWriter{l}, "", 0)
}

type lineWriter struct{ log *slog.Logger }

// Write implements io.Writer.
func (w lineWriter) Write(p []byte) (int, error) {
	w.log.Debug("http", "error", strings.TrimSpace(string(p)))
	return len(p), nil
}

// Limits of the API.
const (
	MaxRequest    = 20 << 20 // bytes of one message: the folded names of a million machines fit
	HeaderTimeout = 10 * time.Second
	IdleTimeout   = 2 * time.Minute
)

func IgnoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
