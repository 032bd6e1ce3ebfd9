package serving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
)

// These are the paths of the two probes of balancers and container engines, on the overlord's port and on its socket.
// A probe needs no certificate, so its answer has one bit: no name, version, count or reason.
const (
	// PathLive succeeds whenever the process serves requests. A restart cures nothing else.
	PathLive = "/healthz"
	// PathReady succeeds if machines and operators should be sent to this host.
	PathReady = "/readyz"
)

// ErrNotReady means that the overlord runs, and has answered PathReady with no.
var ErrNotReady = errors.New("the overlord is not ready: it stands by, or cannot reach its database")

// IsProbe reports whether a request is for AnswerProbe. The method does not matter, because balancers differ in it.
func IsProbe(r *http.Request) bool { return r.URL.Path == PathLive || r.URL.Path == PathReady }

// AnswerProbe answers a probe. It reads no body, and logs nothing.
func AnswerProbe(w http.ResponseWriter, r *http.Request, isReady bool) {
	status, text := http.StatusOK, "ok\n"
	if r.URL.Path == PathReady && !isReady {
		status, text = http.StatusServiceUnavailable, "not ready\n"
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // The prober may have left.
}

// AskProbe sends the probe with this path to the socket of an overlord, and returns nil if it succeeds.
func AskProbe(ctx context.Context, socket, path string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://overlord"+path, http.NoBody)
	if err != nil {
		return err
	}

	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("the overlord does not answer: %w", err)
	}
	defer response.Body.Close()

	switch {
	case response.StatusCode == http.StatusOK:
		return nil
	case response.StatusCode == http.StatusServiceUnavailable && path == PathReady:
		return ErrNotReady
	}
	return fmt.Errorf("the overlord responded with HTTP status %d; it may be older than this program",
		response.StatusCode)
}
