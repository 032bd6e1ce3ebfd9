package certs

import (
	"slices"
	"testing"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func TestNewListGoesToEveryConnectedPeer(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		sub := o.connect(o.enrol("overlord/dc1"))
		plain := o.connect(o.enrol("minion/plain"))
		o.connect(o.enrol("minion/gone")).Close(call.OK, "it leaves")
		settle()
		o.revoke(&revocation{Name: "dc1", Role: "overlord"})
		if plain.lists != 1 {
			t.Errorf("%d lists were sent; want 1", plain.lists)
		}
		if wantError(t, sub.Err(), call.Revoked, ""); sub.lists == 0 {
			t.Error("the revoked sub-overlord got no list for its machines")
		}
		o.wantLogged(`"cannot send the revocation list" machine=gone`)
	})
}

func TestMachineWithOtherListsIsAskedForThem(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		asked := make(chan string, 4)
		o.AllParts = append(o.AllParts, core.Part{OnOtherLists: func(s *session.Session) { asked <- s.Peer().Name }})
		others := &fleetpb.Result{Output: []byte(`{"others":true}`)}
		conflict := &fleetpb.Result{Code: uint32(call.Conflict)}
		o.connect(o.enrol("minion/level"))
		o.connect(o.enrol("minion/others")).answer = others
		o.connect(o.enrol("minion/newer")).answer = conflict
		o.connect(o.enrol("minion/broken")).answer = &fleetpb.Result{Code: uint32(call.Failed)}
		o.PushRevocations()
		settle()
		var got []string
		for range len(asked) {
			got = append(got, <-asked)
		}
		if slices.Sort(got); !slices.Equal(got, []string{"newer", "others"}) {
			t.Errorf("asked %q; want newer and others", got)
		}
		o.wantLogged(`"a machine rejected the revocation list" machine=broken`)
	})
}

func TestOnlyMachinesThatAreNoMembersAreDropped(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		member, former := o.connect(o.enrol("minion/member")), o.connect(o.sign("minion/former"))
		drop := func() {
			o.DropRevoked([]pki.Identity{o.identity("minion/member"), o.identity("minion/former")})
			settle()
		}
		o.faults.FailAll("DropRevoked")
		if drop(); len(o.Fleet.Names()) != 2 {
			t.Errorf("while the store is away, the fleet shrinks to %q", o.Fleet.Names())
		}
		o.faults.Mend()
		if drop(); member.Err() != nil || !slices.Equal(o.Fleet.Names(), []string{"member"}) {
			t.Errorf("the fleet is %q, and its member's session: %v", o.Fleet.Names(), member.Err())
		}
		wantError(t, former.Err(), call.Revoked, "")
	})
}
