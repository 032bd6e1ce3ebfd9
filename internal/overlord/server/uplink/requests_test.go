package uplink

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// requestOf returns the request of a new overlord.
func requestOf(name string) (session.GrantArgs, enrol.Request) {
	log := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	r := must(pki.NewOverlordRequest(name, must(pki.NewKey()), must(pki.NewKey()), log, "0123"))
	args := session.GrantArgs{
		CSR: r.CSR, IssuingCSR: r.IssuingCSR, LogKey: r.LogKey, LogID: r.LogID, Signature: r.Signature,
	}
	return args, enrol.Request{CSR: r.CSR, Role: string(pki.Overlord), Overlord: &r}
}

type serveBelow func(context.Context, *session.Session, []byte) (any, error)

func TestRequestsFromBelowAreCheckedAndPassedUp(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	s.Fleet.EnrolledSub("low")
	low, _ := s.top.pair(t, pki.Overlord, "low")
	removed, _ := s.top.pair(t, pki.Overlord, "removed")
	machine, _ := s.top.pair(t, pki.Minion, "m1")
	s.connect()
	s.top.says(session.MethodGrant, session.GrantResult{State: session.GrantWaiting})
	grant, _ := requestOf("deep")
	for method, tt := range map[string]struct {
		serve serveBelow
		args  any
		limit int
		hops  int
		via   []string
	}{
		session.MethodGrant:   {s.GrantBelow, grant, session.MaxGrant, 0, []string{"low"}},
		session.MethodRevoke:  {s.RevokeBelow, session.RevokeArgs{Overlord: "low"}, session.MaxRevoke, 1, nil},
		session.MethodRecover: {s.RecoverBelow, session.RecoverArgs{Overlord: "low"}, session.MaxRecover, 1, nil},
	} {
		args := must(json.Marshal(tt.args))
		_, err := tt.serve(t.Context(), machine, args)
		wantCode(t, method+" of a machine", err, call.NotFound, "machines may not call")
		_, err = tt.serve(t.Context(), low, []byte("7"))
		wantCode(t, method+" without an object", err, call.Invalid, "arguments: ")
		_, err = tt.serve(t.Context(), low, []byte(string(args)+strings.Repeat(" ", tt.limit)))
		wantCode(t, method+" of too many bytes", err, call.Invalid, "the limit is")
		_, err = tt.serve(t.Context(), removed, args)
		wantCode(t, method+" of a peer without a share", err, call.Busy, "relaying too many requests")

		_, err = tt.serve(t.Context(), low, args)
		check(t, err)
		var got struct {
			Hops int
			Via  []string
		}
		if s.top.asked(t, method, &got); got.Hops != tt.hops || !slices.Equal(got.Via, tt.via) {
			t.Errorf("%s reaches the parent with %+v; want %d hops, via %q", method, got, tt.hops, tt.via)
		}
	}
}

func TestStrangersAreRelayedWithTheirAddressWithinALimit(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	s.connect()
	s.top.says(session.MethodGrant, session.GrantResult{State: session.GrantWaiting})
	_, req := requestOf("low")
	req.Source, req.From = netip.MustParseAddr("192.0.2.7"), "a claim"
	d, err := s.GrantRelay()(t.Context(), req)
	var got session.GrantArgs
	s.top.asked(t, session.MethodGrant, &got)
	if err != nil || d.State != enrol.StateWaiting || got.From != "192.0.2.7" {
		t.Errorf("relay = %v, %v from %q; want it to wait, from 192.0.2.7", d.State, err, got.From)
	}
	for range 1000 {
		s.relayed.take(time.Now(), passOwn)
	}
	_, err = s.GrantRelay()(t.Context(), req)
	wantCode(t, "beyond the limit", err, call.Busy, "too many overlords are requesting")
}

func TestTopOverlordDecidesItself(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	check(t, s.Enrol(t.Context()))
	s.Parent = nil
	s.openRegistrar(s.top.root)
	if s.GrantRelay() != nil || s.RevokeRelay() != nil || s.RecoverySigner(caller.Caller{}, "") != nil {
		t.Error("an overlord without a parent relays")
	}
	low, _ := s.top.pair(t, pki.Overlord, "low")
	grant, _ := requestOf("deep")
	_, err := s.GrantBelow(t.Context(), low, must(json.Marshal(grant)))
	check(t, err)
	if all := must(s.Registrar.PendingAll(t.Context())); len(all) != 1 || !all[0].Source.IsLoopback() {
		t.Errorf("pending %+v; want one request with the address of low", all)
	}

	csr := must(pki.NewRequest(pki.Identity{Role: pki.Minion, Name: "web1"}, must(pki.NewKey())))
	must(s.Registrar.Request(t.Context(), enrol.Request{CSR: csr, Role: string(pki.Minion)}))
	if got := must(parentHandler{l: s.Link}.Waiting(t.Context())); !slices.Equal(got, []string{"web1"}) {
		t.Errorf("waiting machines %q; want only web1", got)
	}
}

func TestMapForTheAgentCanLeaveOutWhoIsAway(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	check(t, s.Enrol(t.Context()))
	machine, _ := s.top.pair(t, pki.Minion, "m1")
	s.Fleet.Join(machine, time.Now(), func() bool { return false })
	for alive, want := range map[bool]int{false: 3, true: 1} {
		if got := must(parentHandler{l: s.Link}.Map(t.Context(), alive)).Count().Machines; got != want {
			t.Errorf("Map(alive: %v) has %d machines; want %d", alive, got, want)
		}
	}
}

func TestRevocationThroughTheParentNeedsAListOfTheRoot(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	revoke := func() (uint64, error) { return s.RevokeRelay()(t.Context(), pki.RevokeRequest{Overlord: "mid"}) }
	_, err := revoke()
	wantCode(t, "without a session", err, call.Unavailable, "not connected to its parent")
	s.connect()
	foreign, _ := (&parent{root: must(pki.NewRoot(time.Now()))}).list(9)
	s.top.says(session.MethodRevoke, session.RevokeResult{List: foreign})
	_, err = revoke()
	wantCode(t, "a list of another root", err, call.Internal, "invalid revocation list from overlord/top")
	signed, _ := s.top.list(2)
	s.top.says(session.MethodRevoke, session.RevokeResult{List: signed})
	if n, err := revoke(); err != nil || n != 2 || s.storedList() != 2 || len(s.Parent.Agent.Revocations()) != 1 {
		t.Errorf("revoke = %d, %v; want list 2 in the store and with the agent", n, err)
	}
}

func TestRecoveryStatementMustBeTheOneAskedFor(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	recovery := func(epoch uint64) *fleetpb.Recovery {
		return &fleetpb.Recovery{
			LogId: s.Storage.LogID(), Epoch: epoch, AbandonedSize: 9, AbandonedRoot: make([]byte, 32),
			RestoredSize: 5, RestoredRoot: make([]byte, 32), TimeMs: 1,
		}
	}
	sign := func() ([]byte, error) { return s.RecoverySigner(caller.Caller{}, "")(t.Context(), recovery(1)) }
	answer := func(statement []byte) { s.top.says(session.MethodRecover, session.RecoverResult{Statement: statement}) }
	_, err := sign()
	wantCode(t, "without a session", err, call.Unavailable, "not connected to its parent")
	s.connect()
	answer(must(pki.SignRecovery(must(pki.NewRoot(time.Now())), recovery(1))))
	_, err = sign()
	wantCode(t, "another root", err, call.Internal, "invalid recovery statement from overlord/top: ")
	answer(must(pki.SignRecovery(s.top.root, recovery(2))))
	_, err = sign()
	wantCode(t, "another epoch", err, call.Internal, "does not match the request: it is for epoch 2")
	want := must(pki.SignRecovery(s.top.root, recovery(1)))
	answer(want)
	if got, err := sign(); err != nil || !slices.Equal(got, want) {
		t.Errorf("the right statement: %v", err)
	}
}

func TestJoinedHostCannotSignARecovery(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	joined := must(json.Marshal(map[string]string{"address": s.top.address, "pin": s.Parent.Pin}))
	check(t, s.Dir.WriteFile("joined", joined))
	check(t, s.Hosts.OpenHosts(t.Context(), nil))
	s.Parent = nil
	_, err := s.RecoverySigner(caller.Caller{}, "")(t.Context(), nil)
	wantCode(t, "sign", err, call.Unavailable, "the root key is on the host that this one joined")
}
