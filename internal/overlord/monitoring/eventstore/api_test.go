package eventstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/store"
)

// tap takes the messages of a stream in the place of a client.
type tap struct {
	connect.Interceptor
	connect.StreamingHandlerConn
	send func(*apipb.EventsResponse) error
}

func (p tap) Send(m any) error { return p.send(m.(*apipb.EventsResponse)) }

func (p tap) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		p.StreamingHandlerConn = conn
		return next(ctx, p)
	}
}

var errClientLeft = errors.New("the client has left")

// watch serves a request for up to 7 s, and returns its messages. The events later are raised after the listing.
// The message with the number leaveAt cannot be sent; zero means none.
func (s *scene) watch(req *apipb.EventsRequest, leaveAt int, later ...store.Event) (got string, err error) {
	var messages []string
	send := func(m *apipb.EventsResponse) error {
		var ids []uint64
		for _, e := range m.Events {
			ids = append(ids, e.Id)
		}
		text := fmt.Sprint(ids)
		if m.Listed {
			text = strings.TrimSpace("listed " + m.Unknown)
			var other sync.WaitGroup // Another goroutine meets none of the request's faults.
			other.Go(func() { s.raise(later...) })
			other.Wait()
		}
		if messages = append(messages, text); len(messages) == leaveAt {
			return errClientLeft
		}
		return nil
	}
	serve := func(ctx context.Context, _ *apipb.EventsRequest,
		out *connect.ServerStream[apipb.EventsResponse],
	) error {
		err = s.Events(ctx, req, out)
		return nil
	}
	ctx, stop := context.WithTimeout(s.t.Context(), 7*time.Second)
	defer stop()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", bytes.NewReader(make([]byte, 5)))
	r.Header.Set("Content-Type", "application/connect+proto")
	connect.NewServerStreamHandlerSimple("/", serve, connect.WithInterceptors(tap{send: send})).
		ServeHTTP(httptest.NewRecorder(), r)
	return strings.Join(messages, ", "), err
}

func TestListingSelectsEventsAndRefusesBadRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		both := fault("web1", "away", 0)
		both.Machines = "web[1,2]"
		s.raise(fault("db1", "disk", time.Hour), both, fault("db1", "load", 0))
		for _, c := range []struct {
			req  *apipb.EventsRequest
			want string // Without it the request is invalid.
		}{
			{&apipb.EventsRequest{}, "[1 2 3], listed"},
			{&apipb.EventsRequest{Limit: 1}, "[3], listed"},
			{&apipb.EventsRequest{After: 1}, "[2 3], listed"},
			{&apipb.EventsRequest{SinceMs: time.Now().Add(-time.Minute).UnixMilli()}, "[2 3], listed"},
			{&apipb.EventsRequest{Target: "web2,mail1"}, "[2], listed mail1"},
			{&apipb.EventsRequest{Exclude: "web*"}, "[1 3], listed"},
			{&apipb.EventsRequest{Level: uint32(event.Critical) + 1}, ""},
			{&apipb.EventsRequest{Target: "web[1"}, ""},
			{&apipb.EventsRequest{Target: "@nosuch"}, ""},
		} {
			got, err := s.watch(c.req, 0)
			if got != c.want || (c.want == "") != (call.CodeOf(err) == call.Invalid) {
				t.Errorf("Events(%v) = %q, %v; want %q", c.req, got, err, c.want)
			}
		}
		s.must(s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			return tx.PutGroup(t.Context(), store.Group{Name: "broken", Live: "*", Where: "nonsense"})
		}))
		s.must(s.Storage.LoadGroups(t.Context()))
		if got, err := s.watch(&apipb.EventsRequest{Target: "@broken"}, 0); call.CodeOf(err) != call.Invalid {
			t.Errorf("a group with a bad condition: %q, %v; want invalid", got, err)
		}
	})
}

func TestListingWithoutALimitSendsAllEventsInPages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		events := make([]store.Event, eventsMost+1)
		for i := range events {
			events[i] = fault(fmt.Sprint("m", i), "disk", 0)
		}
		s.raise(events...)
		got, err := s.watch(&apipb.EventsRequest{}, 0)
		isWhole := strings.HasPrefix(got, "[1 2 ") && strings.HasSuffix(got, "10000], [10001], listed")
		if pages := strings.Count(got, "["); err != nil || !isWhole || pages != eventsMost/eventPage+1 {
			t.Errorf("Events sent %d pages, %.20q, %v; want all events", pages, got, err)
		}
	})
}

func TestFollowerGetsNewEventsOfItsMachinesUntilASendFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		s.raise(fault("db1", "disk", 0))
		for _, c := range []struct {
			later   string
			leaveAt int
			want    string // The empty message keeps the connection alive.
		}{
			{"db2", 1, "[1]"},
			{"db2", 3, "[1], listed, [2]"},
			{"web1", 3, "[1 2], listed, []"},
			{"web2", 0, "[1 2], listed, []"},
			{"db3", 0, "[1 2], listed, [5], []"},
		} {
			got, err := s.watch(&apipb.EventsRequest{Target: "db*", Follow: true}, c.leaveAt, fault(c.later, "load", 0))
			if got != c.want || errors.Is(err, errClientLeft) != (c.leaveAt > 0) {
				t.Errorf("with %s, leaving at message %d: %q, %v; want %q", c.later, c.leaveAt, got, err, c.want)
			}
		}
	})
}

func TestFollowerLearnsOfFaultsOfTheStoreAndOfTheOverlordsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		req := &apipb.EventsRequest{Target: "db*", Follow: true}
		s.faults.Sweep(t, "(*Keeper).Events", func() error {
			_, err := s.watch(req, 0, fault("db1", "load", 0))
			return err
		})
		close(s.Stopping)
		if _, err := s.watch(req, 0); call.CodeOf(err) != call.Unavailable {
			t.Errorf("while the overlord stops: %v; want it unavailable", err)
		}
	})
}

func TestListingFindsAnEventBehindAFullPageOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		all := []store.Event{fault("db1", "disk", 0)}
		for i := range eventPage - 1 {
			all = append(all, fault("web1", fmt.Sprint("r", i), 0))
		}
		s.raise(append(all, fault("db1", "load", 0))...)
		if got, err := s.watch(&apipb.EventsRequest{Target: "db1", Limit: 2}, 0); got != "[1 501], listed" {
			t.Errorf("the listing is %q, %v", got, err)
		}
	})
}
