package overlordtest

import (
	"crypto/ecdsa"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// Results returns what each machine answered to one call.
func Results(t *testing.T, conn *client.Conn, target, method string, args any) map[string]call.Result {
	t.Helper()
	got, err := Ask(t, conn, target, method, args)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// Ask is Results for a call that may be refused.
func Ask(t *testing.T, conn *client.Conn, target, method string, args any) (map[string]call.Result, error) {
	t.Helper()
	c, err := conn.Target(target, client.Options{Timeout: wait.Patience})
	if err != nil {
		return nil, err
	}
	if args == nil {
		args = map[string]any{}
	}
	j, err := c.Call(t.Context(), method, args)
	if err != nil {
		return nil, err
	}
	got := make(map[string]call.Result)
	for r, err := range j.Results() {
		if err != nil {
			return got, err
		}
		got[r.Machine] = r
	}
	return got, nil
}

// Order is an order as the test wants it.
type Order struct {
	Method, Args string
	Machines     []string
	Confirmed    int
	life         time.Duration // zero: 1 h
	Age          time.Duration
	Timeout      time.Duration
	Wait         bool
}

// Request returns the order as a request that alice signed.
func (g Order) Request(t *testing.T, f *fleettest.Fleet) (call.JobID, *apipb.CallRequest) {
	t.Helper()
	return g.SignedBy(t, Operator(t, f, "alice"))
}

// SignedBy returns the order as a request that the holder of cert signed.
func (g Order) SignedBy(t *testing.T, cert *tls.Certificate) (call.JobID, *apipb.CallRequest) {
	t.Helper()
	tree, err := call.NewNames(g.Machines)
	if err != nil {
		t.Fatal(err)
	}
	if g.Args == "" {
		g.Args = "{}"
	}
	if g.life == 0 {
		g.life = time.Hour
	}
	now, salt := time.Now().Add(-g.Age).Truncate(time.Millisecond), make([]byte, call.SaltSize)
	o := &call.Order{
		Job: call.NewJobID(now), Method: g.Method, ArgsDigest: call.Digest(salt, []byte(g.Args)), IssuedAt: now, NotBefore: now,
		Expiry: now.Add(g.life), Count: tree.Len(), Root: tree.Root(), Confirmed: g.Confirmed,
	}
	key, ok := cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		t.Fatal("no ECDSA key")
	}
	s, err := call.Sign(o, key, cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	return o.Job, &apipb.CallRequest{
		Order: s.Order, Signature: s.Signature, OperatorCert: s.Cert, Args: []byte(g.Args), Salt: salt,
		Names: strings.Join(g.Machines, ","), TimeoutMs: uint64(g.Timeout.Milliseconds()), Target: "as written", Wait: g.Wait,
	}
}

// Start begins a job and leaves it.
func (g Order) Start(t *testing.T, f *fleettest.Fleet) string {
	t.Helper()
	id, req := g.Request(t, f)
	s, err := FleetClient(f, Operator(t, f, "alice")).Call(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	if !s.Receive() || s.Msg().GetAccepted() == nil {
		t.Fatalf("the order is not accepted: %v", s.Err())
	}
	s.Close()
	return id.String()
}
