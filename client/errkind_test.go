package client

import (
	"context"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/errkind"
)

// askServer returns the errors of a request and of a stream that a handler answers.
func askServer(ctx context.Context, t *testing.T, handler http.HandlerFunc) []error {
	t.Helper()
	server := httptest.NewServer(handler)
	defer server.Close()
	conn := newConn(new(http.Transport), server.URL, errorMapper{where: "test"}, func(*Conn) {})
	defer conn.Close()

	_, unary := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	_, _, streamed := firstMessage(conn.Fleet.Watch(ctx, &apipb.WatchRequest{}))
	return []error{unary, streamed}
}

func TestKindsCrossTheAPIOnlyOnRequest(t *testing.T) {
	refusal, machines := call.Errorf(call.Denied, "other words"), strings.Repeat("db1,", 20_000)
	refuse := func(w http.ResponseWriter, r *http.Request) {
		wire, _ := apierr.ToPeer(errkind.MarkAbout(refusal, errkind.DeniedOn, machines))
		connect.NewErrorWriter().Write(w, r, wire)
	}

	for _, err := range askServer(errkind.Keep(t.Context()), t, refuse) {
		if got, _ := errkind.Find(err, errkind.DeniedOn); got != machines || err.Error() != refusal.Error() {
			t.Errorf("%v has a subject of %d bytes; want %d", err, len(got), len(machines))
		}
	}
	for _, err := range askServer(t.Context(), t, refuse) {
		if !reflect.DeepEqual(err, refusal) {
			t.Errorf("a user's program gets %#v; want a plain *call.Error", err)
		}
	}
}

func TestBareHTTPErrorsCountAsBroken(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusBadGateway, http.StatusNotImplemented} {
		fail := func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", status) }
		for _, err := range askServer(t.Context(), t, fail) {
			if !IsBroken(err) {
				t.Errorf("status %d gives %v; want a broken connection", status, err)
			}
		}
	}
}
