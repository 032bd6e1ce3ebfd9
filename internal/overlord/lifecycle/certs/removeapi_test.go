package certs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/lifecycle/removal"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/trust/pki"
)

type removeRequest = apipb.RemoveMachinesRequest

// wantRemoved removes machines. kept has the beginning of "machines: reason" for each that is left out or has failed.
func (o *site) wantRemoved(r *removeRequest, removed string, kept ...string) {
	o.t.Helper()
	out, err := ask(o.asRoot(), o.Removals.RemoveMachines, r)
	must(o.t, err)
	settle()

	matches := func(k *apipb.KeptMachines, want string) bool {
		return strings.HasPrefix(k.Machines+": "+k.Reason, want)
	}
	if out.Removed != removed || !slices.EqualFunc(append(out.LeftOut, out.Failed...), kept, matches) {
		o.t.Errorf("RemoveMachines(%v) = %v; want %q, without %q", r, out, removed, kept)
	}
}

func TestManyMachinesAreRemovedWithOneBroadcast(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		n := night.Or(20, 500)
		web1, stays := o.connect(o.addWeb1()), o.connect(o.enrol("minion/db1"))
		for i := 2; i <= n; i++ {
			o.enrol(fmt.Sprint("minion/web", i))
		}
		all := fmt.Sprintf("web[1-%d]", n)

		o.wantRemoved(&removeRequest{Machines: all, DryRun: true}, all)
		o.wantTraces("after a dry run", traces{true, true, true})
		o.wantRemoved(&removeRequest{Machines: all}, all)
		o.wantTraces("after the removal", traces{})
		wantError(t, web1.Err(), call.Revoked, "")
		if list := o.Access.Revocations(); list.Number() != 1 || len(list.Entries()) != n || stays.lists != 1 {
			t.Errorf("list %d has %d entries, and %d were sent", list.Number(), len(list.Entries()), stays.lists)
		}
		o.wantRemoved(&removeRequest{Machines: all}, "", all+": already removed")
	})
}

func TestTargetSparesSubOverlordsHostsAndStrangers(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.Config.Names = []string{"head"}
		o.enrol("overlord/site1")
		o.enrol("minion/head")
		coretest.SetGroup(t, o.Core, "web", "coming")

		o.wantRemoved(&removeRequest{Machines: "site1,head,coming"}, "",
			"site1: it is a sub-overlord", "head: it runs on the overlord's host", "coming: no machine")
		o.wantRemoved(&removeRequest{Machines: "site1,head", OverlordHosts: true}, "head",
			"site1: it is a sub-overlord")
		if members, _ := o.Storage.Group("web"); len(members) != 1 {
			t.Error("a machine that has yet to enrol has lost its group")
		}
	})
}

func TestOnlyMachinesThatAreKnownToBeOfflineAreRemoved(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.connect(o.enrol("minion/up"))
		o.enrol("minion/never")
		o.enrol("minion/cut")
		time.Sleep(3 * time.Hour)

		// The overlord starts again, after it has been down for hours.
		o.Fleet.Restore([]store.Minion{{Name: "cut", LastSeen: time.Now().Add(-3 * time.Hour)}}, 0, nil)
		o.Started = time.Now()
		const all, hour = "cut,never,up", uint64(time.Hour / time.Millisecond)
		o.wantRemoved(&removeRequest{Machines: all, Offline: true}, "", "cut,never: the overlord has just started")

		time.Sleep(removal.ReturnTime)
		o.wantRemoved(&removeRequest{Machines: all, Offline: true, DryRun: true}, "cut,never")
		o.wantRemoved(&removeRequest{Machines: all, Offline: true, OfflineMs: 4 * hour}, "")
		o.wantRemoved(&removeRequest{Machines: all, Offline: true, OfflineMs: hour}, "never")
		wantError(t, errorOf(ask(o.asRoot(), o.Removals.RemoveMachines, &removeRequest{Machines: all, OfflineMs: hour})),
			call.Invalid, "requires offline")
	})
}

func TestFailedRemovalSaysWhatIsLeftAndCanBeRepeated(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.addWeb1()
		o.faults.FailAll("(*Registrar).ApplyRemovals")
		wantError(t, errorOf(ask(o.asRoot(), o.Removals.RemoveMachines, &removeRequest{Machines: "web1"})), call.Unavailable, "")
		o.faults.Mend()
		o.wantTraces("after a fault", traces{true, true, true})

		o.faults.FailAll("forgetMachines")
		o.wantRemoved(&removeRequest{Machines: "web1"}, "", "web1: locked out, but")
		o.faults.Mend()
		o.wantRemoved(&removeRequest{Machines: "web1", Offline: true, OfflineMs: 1000}, "web1")
		o.wantTraces("after the repetition", traces{})
	})
}

func TestFullListWarnsAndRefusesOnlyRoutineRemovals(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.addWeb1()
		o.enrol("operator/bob")
		o.enrol("overlord/site1")
		entries := make([]pki.Revoked, 640)
		for i := range entries {
			entries[i] = pki.Revoked{
				Serial: fmt.Append(nil, i+1000), Key: [32]byte{1}, NotAfter: time.Now().Add(day),
				Reason: strings.Repeat("r", pki.MaxReason),
			}
		}
		list := pki.NewRevocations().Add(time.Now(), entries...)
		signed, err := pki.SignRevocations(o.Keys.Root, list)
		must(t, err)
		must(t, o.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			return tx.PutRevocations(t.Context(), store.Revocations{Number: 1, Signed: signed})
		}))
		o.Access.SetRevocations(signed, list)

		if got := o.Part().Notices(); len(got) != 1 || got[0].Level != apipb.NoticeWarning {
			t.Errorf("the notices are %v; want a warning", got)
		}
		wantError(t, errorOf(o.tryRevoke(&revocation{Name: "web1", Forget: true})), call.Busy, "no room")
		wantError(t, errorOf(o.tryRevoke(&revocation{DryRunName: "web1", Forget: true})), call.Busy, "no room")
		wantError(t, errorOf(ask(o.asRoot(), o.Removals.RemoveMachines, &removeRequest{Machines: "web1"})), call.Busy, "no room")
		o.wantTraces("after the refusals", traces{true, true, true})

		o.revoke(&revocation{Name: "bob", Role: "operator", Forget: true})
		o.revoke(&revocation{Name: "site1", Role: "overlord", Forget: true})
		o.revoke(&revocation{Name: "web1"})
		o.revoke(&revocation{Name: "web1", Forget: true})
		o.wantTraces("after the revocation and the removal", traces{})
	})
}
