package client

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
)

// levelOverlord has a level, and records the last part of the path of each request.
type levelOverlord struct {
	apipbconnect.UnimplementedFleetServiceHandler
	level     uint32
	hasHeader bool

	mu       sync.Mutex
	requests []string
}

func (o *levelOverlord) Status(context.Context, *apipb.StatusRequest) (*apipb.StatusResponse, error) {
	return &apipb.StatusResponse{Level: o.level}, nil
}

func (*levelOverlord) Groups(context.Context, *apipb.GroupsRequest) (*apipb.GroupsResponse, error) {
	return &apipb.GroupsResponse{}, nil
}

func (*levelOverlord) DeleteGroup(context.Context, *apipb.DeleteGroupRequest) (*apipb.DeleteGroupResponse, error) {
	return &apipb.DeleteGroupResponse{}, nil
}

func (o *levelOverlord) connect(t *testing.T) *Conn {
	_, api := apipbconnect.NewFleetServiceHandler(o)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.mu.Lock()
		o.requests = append(o.requests, path.Base(r.URL.Path))
		o.mu.Unlock()
		if o.hasHeader {
			w.Header().Set(apipb.LevelHeader, strconv.Itoa(int(o.level)))
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	conn := newConn(new(http.Transport), server.URL, errorMapper{where: "test"}, func(*Conn) {})
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (o *levelOverlord) listRequests() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Join(o.requests, " ")
}

var levelRequests = map[string]func(context.Context, *Conn) error{
	"read": func(ctx context.Context, c *Conn) error {
		_, err := c.Fleet.Groups(ctx, &apipb.GroupsRequest{})
		return err
	},
	"change": func(ctx context.Context, c *Conn) error {
		_, err := c.Fleet.DeleteGroup(ctx, &apipb.DeleteGroupRequest{Name: "web"})
		return err
	},
	"order": func(ctx context.Context, c *Conn) error {
		_, _, err := firstMessage(c.Fleet.Call(ctx, &apipb.CallRequest{}))
		return err
	},
	"upload": func(ctx context.Context, c *Conn) error {
		_, err := c.fileRequest(ctx, http.MethodPost, "missing", strings.NewReader("x"))
		return err
	},
	"missing service": func(ctx context.Context, c *Conn) error {
		_, err := c.Owners.FindOwners(ctx, &apipb.FindOwnersRequest{})
		return err
	},
}

func TestUnsupportedOverlordIsRefusedBeforeAnyChange(t *testing.T) {
	for name, want := range map[string]string{
		"read": "Groups Status", "missing service": "FindOwners Status",
		"change": "Status", "order": "Status", "upload": "Status",
	} {
		o := &levelOverlord{level: 5} // Release 0.6.0 has this level, but sends no header.
		conn := o.connect(t)
		for range 2 { // A caller may ignore the first error.
			err := levelRequests[name](t.Context(), conn)
			hasStep := strings.Contains(call.DetailOf(err), "versions.md#upgrade-an-older-fleet")
			if call.CodeOf(err) != call.Denied || IsBroken(err) || !hasStep {
				t.Errorf("%s gives %v; want a final refusal with the next step", name, err)
			}
		}
		if got := o.listRequests(); got != want+" "+want {
			t.Errorf("%s twice sends %q; want %q twice", name, got, want)
		}
	}
}

func TestLevelCostsAtMostOneRequest(t *testing.T) {
	for _, tt := range []struct {
		level      uint32
		work, want string
	}{
		{5, "read change change", "Groups DeleteGroup DeleteGroup"},
		{6, "read change", "Groups DeleteGroup"},
		{5, "change change read", "Status DeleteGroup DeleteGroup Groups"},
	} {
		o := &levelOverlord{level: tt.level, hasHeader: true}
		conn := o.connect(t)
		for name := range strings.FieldsSeq(tt.work) {
			if err := levelRequests[name](t.Context(), conn); err != nil {
				t.Errorf("%+v: %s: %v", tt, name, err)
			}
		}
		if got := o.listRequests(); got != tt.want {
			t.Errorf("%+v sends %q", tt, got)
		}
	}
}
