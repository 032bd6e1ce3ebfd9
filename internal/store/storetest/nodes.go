package storetest

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// addresses lets cmp compare IP addresses, whose fields are not exported.
var addresses = cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})

// testNodesAt covers finding nodes by their address, and counting them.
func testNodesAt(t *testing.T, db *store.DB, full, bare provision.Node) {
	t.Helper()
	ctx := t.Context()
	if got, err := db.NodeCounts(ctx); err != nil || got != (store.NodeCounts{All: 2, Held: 1, Claimed: 1}) {
		t.Errorf("NodeCounts() = %+v, %v", got, err)
	}
	full.OtherMACs = nil
	later, older := full, full
	later.Name, later.HWAddr, later.Contact = "n8", "52:54:00:00:00:08", full.Contact.Add(time.Second)
	older.Name, older.HWAddr, older.Contact = "n9", "52:54:00:00:00:09", full.Contact.Add(-time.Second)
	bare.Addr, bare.Contact = full.Addr, full.Contact.Add(time.Hour)
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.SaveNode(ctx, later), tx.SaveNode(ctx, older), tx.SaveNode(ctx, bare))
	})
	if got, err := db.NodeAt(ctx, full.Addr.String()); err != nil || !cmp.Equal(got, later, addresses) {
		t.Errorf("NodeAt(%s): %v\n%s", full.Addr, err, cmp.Diff(later, got, addresses))
	}
	if _, err := db.NodeAt(ctx, full.Source.String()); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("NodeAt() of an address that nobody has: %v", err)
	}
	bare.Addr, bare.Contact = netip.Addr{}, full.Created
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.DeleteNode(ctx, "n8"), tx.DeleteNode(ctx, "n9"), tx.SaveNode(ctx, bare))
	})
}

// testNodeMACs covers finding a node by each of its MAC addresses, which no other node can have.
func testNodeMACs(t *testing.T, db *store.DB, full provision.Node) {
	t.Helper()
	ctx := t.Context()
	const unused = "52:54:00:00:00:03"
	for _, hw := range full.MACs() {
		if got, err := db.NodeOf(ctx, hw); err != nil || got.Name != full.Name {
			t.Errorf("NodeOf(%s) = %s, %v", hw, got.Name, err)
		}
		for _, other := range []provision.Node{{Name: "n3", HWAddr: hw}, {Name: "n3", HWAddr: unused, OtherMACs: []string{hw}}} {
			if db.Update(ctx, func(tx *store.Tx) error { return tx.SaveNode(ctx, other) }) == nil {
				t.Errorf("two nodes have the MAC address %s", hw)
			}
		}
	}
	lost := full.OtherMACs[0]
	full.OtherMACs = full.OtherMACs[1:]
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.SaveNode(ctx, full), tx.SaveNode(ctx, provision.Node{Name: "n3", HWAddr: unused, OtherMACs: []string{lost}}), tx.DeleteNode(ctx, "n3"))
	})
	if _, err := db.NodeOf(ctx, lost); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("NodeOf() of a deleted node's address: %v", err)
	}
}

// testNodes covers nodes and the nonces of their boots.
func testNodes(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	ctx, at := t.Context(), time.UnixMilli(1_800_000_000_123)
	full := provision.Node{
		Name: "n1", HWAddr: "52:54:00:00:00:01", Group: "web", VNFS: "debian", Enabled: true, Debug: 3, Boot: "provision", Description: "dé",
		Created: at, Source: netip.MustParseAddr("192.0.2.1"), Approved: at.Add(1e9), ApprovedBy: "operator/alice", Addr: netip.MustParseAddr("192.0.2.2"), State: "ready", Contact: at.Add(2e9),
		Script: []byte{1, 2}, Failure: "why", Claim: netip.MustParseAddr("192.0.2.3"), ClaimAt: at.Add(3e9),
		Ended: provision.Run{State: "init", At: at.Add(4e9), Exit: 7, Took: 1500 * time.Millisecond, Detail: "so"},

		OtherMACs: []string{"52:54:00:00:01:01", "52:54:00:00:02:01"}, IP: netip.MustParseAddr("192.0.2.4"), Failures: 2, FailureReason: "no disk", Installed: at.Add(5e9),
		BMC: provision.BMC{URL: "redfish://b", User: "u", Pin: "sha256:00", Password: []byte{0, 1}},

		CardIPs: []string{"52:54:00:00:01:01=203.0.113.4", "52:54:00:00:02:01=none"},
	}
	bare := provision.Node{Name: "n2", HWAddr: "52:54:00:00:00:02", Boot: "hold", Group: "web", Source: netip.MustParseAddr("192.0.2.1"), Contact: at}
	Update(t, db, func(tx *store.Tx) error { return errors.Join(tx.SaveNode(ctx, full), tx.SaveNode(ctx, bare)) })
	for _, want := range []provision.Node{full, bare} {
		if got, err := db.Node(ctx, want.Name); err != nil || !cmp.Equal(got, want, addresses) {
			t.Errorf("Node(%s): %v\n%s", want.Name, err, cmp.Diff(want, got, addresses))
		}
	}
	if got, err := db.Nodes(ctx); err != nil || len(got) != 2 || got[0].Name != "n1" {
		t.Errorf("Nodes() = %v, %v", got, err)
	}
	if got, err := db.CountNodes(ctx); err != nil || got != 2 {
		t.Errorf("CountNodes() = %d, %v", got, err)
	}
	if got, err := db.NodeNames(ctx); err != nil || !slices.Equal(got, []string{"n1", "n2"}) {
		t.Errorf("NodeNames() = %q, %v", got, err)
	}
	testNodeMACs(t, db, full)
	testNodesAt(t, db, full, bare)
	for source, want := range map[string]int{"": 1, "192.0.2.1": 1, "192.0.2.9": 0} {
		if got, err := db.HeldNodes(ctx, source); err != nil || got != want {
			t.Errorf("HeldNodes(%q) = %d, %v; want %d", source, got, err, want)
		}
	}
	if got, err := db.StaleNodes(ctx, at.Add(time.Hour)); err != nil || !slices.Equal(got, []string{"n2"}) {
		t.Errorf("StaleNodes() = %q, %v", got, err)
	}
	if got, err := db.StaleNodes(ctx, at); err != nil || len(got) != 0 {
		t.Errorf("StaleNodes() of before = %q, %v", got, err)
	}
	Update(t, db, func(tx *store.Tx) error {
		return tx.DropPrimary(ctx, "web", func(name string) bool { return name == "n1" })
	})
	for name, want := range map[string]string{"n1": "web", "n2": ""} {
		if got, err := db.Node(ctx, name); err != nil || got.Group != want {
			t.Errorf("group of %s is %q, %v; want %q", name, got.Group, err, want)
		}
	}
	testNonces(t, db)
}

func testNonces(t *testing.T, db *store.DB) {
	ctx, at := t.Context(), time.UnixMilli(1_800_000_000_123)
	first := provision.Nonce{Node: "n1", Hash: [32]byte{1}, Source: netip.MustParseAddr("192.0.2.1"), Created: at, Expires: at.Add(time.Hour)}
	second := first
	second.Hash, second.Claimed, second.Token = [32]byte{2}, at.Add(1e9), "0123abcd"
	second.Cards, second.Failures, second.Outcome = []string{"52:54:00:00:00:01"}, 2, "failed"
	Update(t, db, func(tx *store.Tx) error { return errors.Join(tx.PutNonce(ctx, first), tx.PutNonce(ctx, second)) })
	if _, err := db.Nonce(ctx, first.Hash[:]); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("a newer nonce leaves the older: %v", err)
	}
	if got, err := db.Nonce(ctx, second.Hash[:]); err != nil || !cmp.Equal(got, second, addresses) {
		t.Errorf("Nonce: %v\n%s", err, cmp.Diff(second, got, addresses))
	}
	if got, err := db.Nonces(ctx); err != nil || !cmp.Equal(got, []provision.Nonce{second}, addresses) {
		t.Errorf("Nonces() = %v, %v", got, err)
	}
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.UseNonce(ctx, "other", at), tx.UseNonce(ctx, second.Token, at.Add(2e9)), tx.UseNonce(ctx, second.Token, at.Add(3e9)))
	})
	if got, err := db.NonceOf(ctx, "n1"); err != nil || !got.Used.Equal(at.Add(2e9)) {
		t.Errorf("the nonce was used at %v, %v", got.Used, err)
	}
	Update(t, db, func(tx *store.Tx) error { return tx.DeleteNode(ctx, "n1") })
	if _, err := db.NonceOf(ctx, "n1"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("the nonce of a node that is gone: %v", err)
	}
	if taken, err := db.NameTaken(ctx, "n1"); err != nil || taken {
		t.Errorf("NameTaken = %t, %v", taken, err)
	}
	for _, role := range []pki.Role{pki.Operator, pki.Minion} { // in this order
		Update(t, db, func(tx *store.Tx) error {
			id := pki.Identity{Role: role, Name: "n1"}
			return tx.PutCert(ctx, enrol.Cert{Serial: string(role), Identity: id, NotAfter: time.Unix(1, 0)})
		})
		if taken, err := db.NameTaken(ctx, "n1"); err != nil || taken != (role == "minion") {
			t.Errorf("NameTaken with a certificate of role %s = %t, %v", role, taken, err)
		}
		keys, err := db.EnrolledKeys(ctx, []string{"n1", "n2"})
		if err != nil || (len(keys) == 1) != (role == "minion") {
			t.Errorf("EnrolledKeys with a certificate of role %s = %q, %v", role, keys, err)
		}
	}
}
