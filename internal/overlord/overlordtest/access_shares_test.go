package overlordtest_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

func TestRefusalsHaveShares(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	eve, bob := dial(t, s.Fleet, "eve").Admin, dial(t, s.Fleet, "bob").Admin
	const flood = 300
	for range flood {
		_ = overlordtest.Try(t, eve.CreateToken, &apipb.CreateTokenRequest{Name: "x"})
	}
	_ = overlordtest.Try(t, eve.AddOperator, &apipb.AddOperatorRequest{Name: "friend"})
	for range 3 {
		_ = overlordtest.Try(t, bob.CreateToken, &apipb.CreateTokenRequest{Name: "x"})
	}
	records := s.Audited("denied")
	t.Logf("figure: %d refusals: %d records", flood+4, len(records))
	log := strings.Join(records, "\n")
	if bobs, other := strings.Count(log, "operator/bob"), strings.Count(log, "operator.add"); bobs != 3 || other != 1 || len(records) >= flood {
		t.Errorf("%d records, %d of bob's 3, %d of eve's other action", len(records), bobs, other)
	}
}

// stall sends a request whose last byte never comes, and returns the answer's status, or 0.
func stall(ctx context.Context, hc *http.Client, address string, body []byte) int {
	never, end := io.Pipe()
	defer context.AfterFunc(ctx, func() { end.Close() })()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+apipbconnect.AdminServiceCreateTokenProcedure, struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(body), never), never})
	if err != nil {
		return 0
	}
	req.Header.Set("Content-Type", "application/proto")
	resp, err := hc.Do(req)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}

func TestRequestBytesHaveShares(t *testing.T) {
	t.Parallel()
	s := policed(t, `[{operators: eve, read: "*", targets: "*"}]`)
	eve, body := overlordtest.Operator(t, s.Fleet, "eve"), make([]byte, 13<<20)
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	answers := make(chan int, 2)
	for range 2 {
		hc := overlordtest.HTTPClient(s.Fleet, eve)
		go func() { answers <- stall(ctx, hc, s.Address, body) }()
	}
	if got := <-answers; got != http.StatusTooManyRequests {
		t.Errorf("the request beyond the share got status %d; want 429", got)
	}
	overlordtest.Do(t, overlordtest.FleetClient(s.Fleet, eve).Status, &apipb.StatusRequest{})
	large := &apipb.RevokeTokenRequest{Id: string(body)}
	if err := overlordtest.Try(t, dial(t, s.Fleet, "bob").Admin.RevokeToken, large); call.CodeOf(err) != call.Denied {
		t.Errorf("another operator's large request: %v; want it read, and denied by the policy", err)
	}
	if !night.On() { // the other one ends by its deadline, which takes 30 s
		stop()
	}
	if got := <-answers; night.On() && ctx.Err() != nil {
		t.Errorf("the stalled request was kept for a minute: status %d", got)
	}
}

func TestConnectionsHaveShares(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	eve := overlordtest.Operator(t, s.Fleet, "eve")
	status := func(hc *http.Client) error {
		return overlordtest.Try(t, apipbconnect.NewFleetServiceClient(hc, "https://"+s.Address).Status, &apipb.StatusRequest{})
	}
	var last *http.Client
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	for range 256 { // each has a stream, or the first ones might be closed as idle
		last = overlordtest.HTTPClient(s.Fleet, eve)
		stream, err := apipbconnect.NewEventServiceClient(last, "https://"+s.Address).Events(ctx, &apipb.EventsRequest{Follow: true})
		if err != nil || !stream.Receive() {
			t.Fatal("a connection within the share is refused")
		}
		context.AfterFunc(ctx, func() { stream.Close() })
	}
	if err := status(overlordtest.HTTPClient(s.Fleet, eve)); connect.CodeOf(err) != connect.CodeResourceExhausted {
		t.Errorf("beyond the share: %v", err)
	}
	overlordtest.Do(t, dial(t, s.Fleet, "bob").Fleet.Status, &apipb.StatusRequest{})
	leave()
	s.Until("the place is free again", func() bool {
		last.CloseIdleConnections()
		return status(overlordtest.HTTPClient(s.Fleet, eve)) == nil
	})
}

func TestNodeRecordsHaveShares(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	loops, other := s.Metal(overlordtest.MAC1, "", nil), s.Metal(overlordtest.MAC2, "", nil)
	loops.Boot()
	other.Boot()
	refused := false
	for range wait.Rounds(t, 1, "a result that is refused", func() bool { return refused }) {
		refused = loops.Post("result", wire.Request{State: "init"}).Status == http.StatusTooManyRequests
	}
	if a := other.Post("result", wire.Request{State: "init"}); a.Status != http.StatusNoContent {
		t.Errorf("another node's result: %v", a)
	}
}
