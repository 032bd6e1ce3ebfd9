package certs

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"encoding/json"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/work/schedules"
)

func TestUnstoredRevocationLocksOutAndSignsNoList(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		cert, other := o.addWeb1(), o.enrol("operator/web1")
		web1 := o.connect(cert)
		time.Sleep(time.Second)

		o.faults.FailAll("store.(*DB).Update")
		wantError(t, errorOf(o.tryRevoke(&revocation{Name: "web1"})), call.Unavailable, "not stored yet")
		wantError(t, web1.Err(), call.Revoked, "revoked by")
		if _, isRevoked := o.Access.IsRevoked(other.Leaf); isRevoked || o.Access.SignedRevocations() != nil {
			t.Error("another role is locked out too, or a list is in force that is not stored")
		}

		o.faults.Mend()
		time.Sleep(2 * time.Second)
		settle()
		o.wantTraces("when the store is back", traces{facts: true})
		if _, isListed := o.Access.Revocations().Revoked(cert.Leaf); !isListed || o.Access.Revocations().Number() != 1 {
			t.Error("list 1 does not name the machine")
		}
	})
}

func TestUnstoredRemovalLocksOutAllItsMachines(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		removed := []*agent{o.connect(o.addWeb1()), o.connect(o.enrol("minion/web2"))}
		stays := o.connect(o.enrol("minion/db1"))
		o.enrol("minion/new")
		time.Sleep(time.Second)

		o.faults.FailAll("store.(*DB).Update")
		o.wantRemoved(&removeRequest{Machines: "new", Offline: true, OfflineMs: 3600_000}, "")
		o.wantRemoved(&removeRequest{Machines: "web1,web2,web3", DryRun: true}, "web[1,2]", "web3: it is not a member")
		must(t, removed[0].Err())
		o.wantRemoved(&removeRequest{Machines: "web1,web2"}, "", "web[1,2]: the change is in force, but not stored yet")
		for _, machine := range removed {
			wantError(t, machine.Err(), call.Revoked, "revoked by")
		}
		must(t, stays.Err())

		o.faults.Mend()
		settle()
		o.wantTraces("when the store is back", traces{})
		if list := o.Access.Revocations(); list.Number() != 1 || len(list.Entries()) != 2 {
			t.Errorf("list %d has %d entries; want both machines on the first", list.Number(), len(list.Entries()))
		}
	})
}

func TestUncertainRevocationLocksNobodyOut(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		web1 := o.connect(o.addWeb1())
		time.Sleep(time.Second)
		o.faults.FailAll("store.(*DB).Update")
		wantError(t, errorOf(o.tryRevoke(&revocation{Name: "web1", Reason: "\xff"})), call.Invalid, "UTF-8")
		for _, r := range []*revocation{
			{DryRunName: "web1"},
			{Name: "web1", Serial: "ab"},
			{Name: "web1", Role: "overlord"},
			{Name: "unknown"},
			{Name: "root", Role: "operator"},
		} {
			if _, err := o.tryRevoke(r); err == nil || call.DetailOf(err) != faulttest.Text || web1.Err() != nil {
				t.Errorf("RevokeCert(%v) = %v, and the session has %v; want only the store's fault", r, err, web1.Err())
			}
		}
	})
}

// A login renews its certificate before each command once that is some days old.
func TestRenewalGivesUpOnAHungStoreWithinASecond(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		alice := caller.Caller{Identity: o.identity("operator/alice"), Cert: o.enrol("operator/alice").Leaf}
		var hung sync.WaitGroup
		hung.Add(1)
		defer hung.Done()
		o.Storage.StoreStop(nil, func(context.Context, *store.Tx) error { hung.Wait(); return nil })
		settle()

		began, request := time.Now(), &apipb.RenewOperatorRequest{Csr: o.newRequest("operator/alice")}
		_, err := ask(caller.With(t.Context(), alice), o.RenewOperator, request)
		wantError(t, err, call.Unavailable, "does not answer")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the answer took %s", took)
		}
	})
}

func TestRevocationAfterAStallNamesTheSchedulesThatMayRun(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		web1 := o.connect(o.addWeb1())
		o.setSchedule(o.enrol("operator/bob"), "ping", "web1")
		web1.Close(call.OK, "switched off")
		settle()

		o.Storage.StoreStop(nil, func(context.Context, *store.Tx) error { time.Sleep(2 * time.Second); return nil })
		synctest.Wait()
		for _, attempt := range []string{"first", "repeated"} {
			out := o.revoke(&revocation{Name: "bob", Role: "operator", Forget: true})
			if !slices.Equal(out.Schedules, []string{"ping"}) || out.SchedulesMayRun["ping"] != "web1" {
				t.Errorf("the %s answer ends %q, and %v may run; want ping on web1",
					attempt, out.Schedules, out.SchedulesMayRun)
			}
		}
	})
}

func (o *site) setSchedule(signer *tls.Certificate, name, machines string) {
	o.t.Helper()
	must(o.t, o.Schedules.Load(o.t.Context()))
	now, steps := time.Now(), []byte(`{"steps":[{"call":"test.ping"}]}`)
	signed, err := schedules.Sign(schedules.Document{
		Overlord: o.Config.Name, Name: name, Serial: 1, Target: machines,
		Times: schedules.Times{Every: time.Hour, From: now, Until: now.Add(24 * time.Hour)},
	}, call.NewSalt(false), steps, signer.PrivateKey.(*ecdsa.PrivateKey), signer.Leaf.Raw)
	must(o.t, err)
	document, err := json.Marshal(signed)
	must(o.t, err)

	c := caller.Caller{Identity: o.identity("operator/" + signer.Leaf.Subject.CommonName)}
	_, err = ask(caller.With(o.t.Context(), c), o.Schedules.SetSchedule, &apipb.SetScheduleRequest{Document: document})
	must(o.t, err)
}
