package enrol_test

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// admitOverlord grants a new key of an overlord that asks through others, the nearest first.
func (w *world) admitOverlord(name, logID string, via ...string) pki.OverlordGrant {
	w.t.Helper()
	n := newNewcomer(w.t, name, logID)
	request := n.asks(w.token(enrol.TokenSpec{Name: name, Role: pki.Overlord, Replace: true}))
	request.Via = via
	d, err := w.Request(w.t.Context(), request)
	return n.got(w, d, err)
}

func TestRevokingASiteRevokesItsBranchInOneList(t *testing.T) {
	top, _ := topAndMid(t)
	grants := map[string]pki.OverlordGrant{
		"rack":  top.admitOverlord("rack", "01", "mid"),
		"shelf": top.admitOverlord("shelf", "02", "rack", "mid"),
		"other": top.admitOverlord("other", "03"),
	}
	top.admitOverlord("moved", "04", "mid")
	grants["moved"] = top.admitOverlord("moved", "05", "other")
	grants["mid"] = top.admitOverlord("mid", "06")
	wantRevoked := func(when string, want ...string) {
		t.Helper()
		for name, g := range grants {
			_, isRevoked := top.list.Revoked(g.Leaf)
			_, isCARevoked := top.list.Revoked(g.Issuing)
			if isWanted := slices.Contains(want, name); isRevoked != isWanted || isCARevoked != isWanted {
				t.Errorf("%s: %s is revoked: %t, its CA: %t; want %t", when, name, isRevoked, isCARevoked, isWanted)
			}
		}
	}
	wantRevoked("after mid was replaced")

	before := top.list.Number()
	top.wantListed("overlord/mid")
	wantRevoked("after mid was revoked", "mid", "rack", "shelf")
	if got := top.list.Number() - before; got != 1 {
		t.Errorf("it took %d lists", got)
	}
}

// moveWeb1 enrols one key at both overlords, and returns it with its certificates.
func moveWeb1(t *testing.T, top, mid *world) (key crypto.Signer, old, moved *x509.Certificate) {
	key = newKey(t)
	old = mid.verify(mid.must(enrol.StateGranted)(mid.admit("minion/web1", key, false)).Chain, "minion/web1")
	moved = top.verify(top.must(enrol.StateGranted)(top.admit("minion/web1", key, false)).Chain, "minion/web1")
	return key, old, moved
}

func TestMovedMachineKeepsItsKeyAndMayReturn(t *testing.T) {
	top, mid := topAndMid(t)
	key, old, moved := moveWeb1(t, top, mid)
	b := listRemovals("web1")
	b.All[0].MovedKey = pki.FingerprintOf(moved)
	if err := mid.ApplyRemovals(t.Context(), "operator/alice", b); err != nil || b.All[0].Unlisted {
		t.Fatalf("ApplyRemovals = %v; missing from the list: %t", err, b.All[0].Unlisted)
	}

	_, isOldRevoked := top.list.Revoked(old)
	if _, isRevoked := top.list.Revoked(moved); !isOldRevoked || isRevoked {
		t.Errorf("the old certificate is revoked: %t, the new one: %t; want only the old", isOldRevoked, isRevoked)
	}
	mid.must(enrol.StateGranted)(mid.admit("minion/web1", key, false))
}

func TestMachineThatMayHaveMovedIsRefusedOnlyByItsOldSite(t *testing.T) {
	top, mid := topAndMid(t)
	key, old, moved := moveWeb1(t, top, mid)
	cutOff := newWorld(t, func(c *enrol.Config) {
		*c = mid.cfg
		c.RelayRevoke = func(context.Context, pki.RevokeRequest) (uint64, error) {
			return 0, call.Errorf(call.Unavailable, "no session")
		}
	})
	b := listRemovals("web1")
	b.All[0].MayHaveMoved = true
	if err := cutOff.ApplyRemovals(t.Context(), "operator/alice", b); err != nil || !b.All[0].Unlisted {
		t.Fatalf("ApplyRemovals = %v; missing from the list: %t", err, b.All[0].Unlisted)
	}
	if err := mid.Relist(t.Context()); err != nil {
		t.Fatal(err)
	}

	_, isOldRevoked := top.list.Revoked(old)
	_, isRevoked := top.list.Revoked(moved)
	if got := fmt.Sprint(isOldRevoked, isRevoked); got != "true false" {
		t.Errorf("the old and the new certificate are revoked: %s; want only the old", got)
	}
	mid.must(enrol.StateRejected)(mid.admit("minion/web1", key, false))
}
