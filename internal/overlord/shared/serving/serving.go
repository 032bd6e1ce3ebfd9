// Package serving has the limits and helpers that the overlord's HTTP servers share, and the answers to probes.
package serving

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"os/user"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/sockets"
)

// ConnKey is the context key of a socket request's LocalConn.
type ConnKey struct{}

// NetConnKey is the context key of a request's net.Conn. It is not set on the socket.
type NetConnKey struct{}

// LocalConn marks requests that came over the socket.
type LocalConn struct {
	UID uint32
	// Login names the account that has become UID, as with sudo, or is empty. It is a record, and gives no right.
	Login string
}

// ConnContext is the http.Server.ConnContext hook. It stores the connection, or the socket peer's UID.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if simulated, ok := c.(*sockets.SimulatedUnixConn); ok {
		return context.WithValue(ctx, ConnKey{}, LocalConn{UID: simulated.UID})
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		return context.WithValue(ctx, NetConnKey{}, c)
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return ctx
	}
	var peer LocalConn
	var credErr error
	err = raw.Control(func(fd uintptr) {
		peer.UID, credErr = linux.PeerUID(int(fd))
		if login, err := linux.PeerLoginUID(int(fd)); err == nil && login != peer.UID && login != math.MaxUint32 {
			peer.Login = nameAccount(login)
		}
	})
	if err != nil || credErr != nil {
		return ctx
	}
	return context.WithValue(ctx, ConnKey{}, peer)
}

// nameAccount returns the name of a local account, and the number of any other.
func nameAccount(uid uint32) string {
	number := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(number); err == nil {
		return u.Username
	}
	return "uid " + number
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

// PathFiles is the API path to which operators upload files; see docs/protocol/files.md.
const PathFiles = "/files/v1/"

// IPOf returns the IP address in host:port, or the zero address.
func IPOf(address string) netip.Addr {
	ap, _ := netip.ParseAddrPort(address) // a host name yields the zero address
	return ap.Addr().Unmap()
}

// Bearer returns the bearer token of a request, or "".
func Bearer(r *http.Request) string {
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return token
	}
	return ""
}

// QuietLog returns a logger for net/http that writes to l at debug level, except for a handler's panic.
func QuietLog(l *slog.Logger) *log.Logger {
	return log.New(lineWriter{l}, "", 0)
}

type lineWriter struct{ log *slog.Logger }

// Write implements io.Writer.
func (w lineWriter) Write(p []byte) (int, error) {
	text := strings.TrimSpace(string(p))
	if strings.HasPrefix(text, "http: panic serving") || strings.HasPrefix(text, "http2: panic serving") {
		w.log.Error("panic: a request has hit a bug", "error", text)
	} else {
		w.log.Debug("http", "error", text)
	}
	return len(p), nil
}

// Limits of the API.
const (
	MaxRequest     = 20 << 20 // bytes of one message: the folded names of a million machines fit
	HeaderTimeout  = 10 * time.Second
	IdleTimeout    = 2 * time.Minute
	MaxHeaderBytes = 64 << 10
)

// IgnoreClosed returns nil for the errors of a normal shutdown, and err otherwise.
func IgnoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
