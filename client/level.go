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

// minLevel is the API level of release.Oldest.
const minLevel = 5

// levelGuard refuses an overlord below minLevel, which would ignore parts of requests in silence.
//
// Answers have the level in apipb.LevelHeader, so a connection that begins with a GET needs no request for it. Before
// any other request, and after an answer without the header, the guard asks for the brief status.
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
	if g.isSupported.Load() || ctx.Value(levelQuestionKey{}) != nil {
		return g.next.RoundTrip(r)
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

// readAndCheck sends a request that changes nothing, and withholds the answer of an unsupported overlord.
func (g *levelGuard) readAndCheck(r *http.Request) (*http.Response, error) {
	resp, err := g.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	level, _ := strconv.Atoi(resp.Header.Get(apipb.LevelHeader)) // Without the header, the status decides.
	if level >= minLevel {
		g.isSupported.Store(true)
		return resp, nil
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
	status, err := g.conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	switch {
	case IsBroken(err) && call.CodeOf(err) == call.Unavailable:
		return err
	case err != nil:
		return context.Cause(ctx)
	case status.GetLevel() < minLevel:
		return call.Errorf(call.Denied, "the overlord at %s runs a release before %s, which this program does not "+
			"support; nothing was changed. First upgrade the fleet to %[2]s, with that release's command; see "+
			"docs/reference/versions.md#upgrade-an-older-fleet", g.conn.where, release.Oldest)
	}
	g.isSupported.Store(true)
	return nil
}
