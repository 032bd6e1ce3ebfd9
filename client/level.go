package client

import (
	"context"
	"net/http"
	"strconv"
	"sync/atomic"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/release"
)

// minLevel is the API level of release.Oldest, the first release that sends apipb.LevelHeader.
const minLevel = 5

// levelGuard refuses an overlord without that header, which would ignore parts of requests in silence.
//
// A connection that begins with a GET needs no request for this. Before any other request, and after an answer without
// the header, the guard asks for the brief status.
type levelGuard struct {
	conn        *Conn
	next        http.RoundTripper
	isSupported atomic.Bool
}

// levelQuestionKey marks the context of the guard's own request.
type levelQuestionKey struct{}

// RoundTrip implements http.RoundTripper.
func (g *levelGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if g.isSupported.Load() {
		return g.next.RoundTrip(r)
	}
	if ctx.Value(levelQuestionKey{}) != nil {
		return g.readLevel(r)
	}
	if r.Method == http.MethodGet {
		return g.readAndCheck(r)
	}

	if err := g.askLevel(ctx); err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // A RoundTripper must close it. Nothing was sent.
		}
		return nil, err
	}
	return g.next.RoundTrip(r)
}

// readLevel sends a request, and notes whether the answer is that of a supported overlord.
func (g *levelGuard) readLevel(r *http.Request) (*http.Response, error) {
	resp, err := g.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	level, _ := strconv.Atoi(resp.Header.Get(apipb.LevelHeader)) // Without the header it is zero.
	if level >= minLevel {
		g.isSupported.Store(true)
	}
	return resp, nil
}

// readAndCheck sends a request that changes nothing, and withholds the answer of an unsupported overlord.
func (g *levelGuard) readAndCheck(r *http.Request) (*http.Response, error) {
	resp, err := g.readLevel(r)
	if err != nil || g.isSupported.Load() {
		return resp, err
	}

	if err := g.askLevel(r.Context()); err != nil {
		resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// askLevel fails if the overlord is unsupported or cannot be reached. If the overlord refuses the question, as a
// standby host does, the caller's own request gets the better explanation.
func (g *levelGuard) askLevel(ctx context.Context) error {
	ctx = context.WithValue(ctx, levelQuestionKey{}, true)
	_, err := g.conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	switch {
	case IsBroken(err) && call.CodeOf(err) == call.Unavailable:
		return err
	case err != nil:
		return context.Cause(ctx)
	case !g.isSupported.Load():
		return call.Errorf(call.Denied, "the overlord at %s runs a release before %s, which this program does not "+
			"support; nothing was changed. First upgrade the fleet to %[2]s, with that release's command; see "+
			"docs/reference/versions.md#upgrade-an-older-fleet", g.conn.where, release.Oldest)
	}
	return nil
}
