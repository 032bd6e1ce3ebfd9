package recovery

import (
	"context"
	"crypto/ecdsa"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func TestHelloIsAnsweredWithTheListOnlyWhereItHelps(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.revoke("operator/eve")
		ours := pki.ListDigest(o.Access.SignedRevocations())
		for _, tt := range []struct {
			name  string
			hello *fleetpb.Hello
			sent  bool
		}{
			{"behind", &fleetpb.Hello{}, true},
			{"level", &fleetpb.Hello{RevocationNumber: 1, RevocationsDigest: ours}, false},
			{"another list of that number", &fleetpb.Hello{RevocationNumber: 1}, true},
			{"ahead", &fleetpb.Hello{RevocationNumber: 2}, false},
		} {
			if sent := o.ListFor(tt.hello) != nil; sent != tt.sent {
				t.Errorf("%s: sent %v; want %v", tt.name, sent, tt.sent)
			}
		}
	})
}

func TestListsFromAMachineProveARestoreAndAreEnforced(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		eve, stolen := o.sign("operator/eve"), o.enrol("minion/stolen")
		thief := o.arrive(stolen)
		a := o.arrive(o.enrol("minion/web1"), o.signList(3, eve), o.signList(5, stolen))
		r := o.Storage.Restore()
		if r.Why != "web1 has revocation list 5, which it lacks" ||
			!slices.Equal(r.Revoked, []string{"minion/stolen", "operator/eve"}) {
			t.Errorf("state %+v", r)
		}
		if list := o.Access.Revocations(); list.Number() <= 5 || len(list.Entries()) != 2 {
			t.Errorf("list %d has %d entries; want both, above number 5", list.Number(), len(list.Entries()))
		}
		if n := a.calls[session.MethodLists]; n != 3 {
			t.Errorf("the machine was asked %d times for 2 lists", n)
		}
		wantError(t, thief.Err(), call.Revoked, "stolen")
	})
}

func TestListThatTheOverlordMadeProvesNothing(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		put := func(number uint64, signed []byte) {
			must(t, o.Storage.UpdateCerts(t.Context(), func(tx storage.EnrolTx) error {
				return tx.PutRevocations(number, signed)
			}))
		}
		// A list is stored before it is in force.
		signed := o.signList(1, o.sign("operator/eve"))
		put(1, signed)
		if o.arrive(o.enrol("minion/web1"), signed); o.Storage.Held() {
			t.Errorf("held because %s", o.Storage.Restore().Why)
		}
		put(2, []byte("damaged"))
		o.arrive(o.enrol("minion/web2"), signed)
		if out := o.mustRecover(&request{}); out.Heard != "web1" || o.Storage.Held() {
			t.Errorf("Recover = %v; want web2 unheard, and no hold", out)
		}
		o.wantLogged(`"cannot recover revocation lists from a machine" machine=web2`)
	})
}

func TestListFromBeforeTheRecoveryBeginsNoSecondHold(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		eve := o.sign("operator/eve")
		signed := o.signList(3, eve)
		o.hold()
		o.mustRecover(&request{Confirm: true})
		o.arrive(o.enrol("minion/web1"), signed)
		if r := o.Storage.Restore(); r.Held() || len(r.Revoked) > 0 || !o.isRevoked(eve) {
			t.Errorf("state %+v, revoked: %v; want the list enforced without a hold", r, o.isRevoked(eve))
		}
	})
}

func TestMachineIsAskedForItsListsOnceAtATime(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		slow, late := o.connect(o.enrol("minion/slow")), o.connect(o.enrol("minion/late"))
		slow.silent = true
		o.AskForLists(slow.Session)
		o.AskForLists(slow.Session)
		if settle(); slow.calls[session.MethodLists] != 1 {
			t.Errorf("calls %v; want one question", slow.calls)
		}

		ended, stop := context.WithCancel(t.Context())
		stop()
		o.Life = ended
		o.AskForLists(late.Session)
		if settle(); len(late.calls) > 0 {
			t.Errorf("calls %v of an overlord that stops", late.calls)
		}
	})
}

func TestMachinesEnrolledAfterTheBackupAreRecorded(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		early, late, former := o.sign("minion/early"), o.sign("minion/late"), o.sign("minion/reused")
		o.hold()
		o.arrive(early)
		o.mustRecover(&request{Confirm: true})
		o.arrive(late)
		if members, err := o.Storage.Members(t.Context()); len(members) != 2 {
			t.Errorf("members %v, %v; want early and late", members, err)
		}

		time.Sleep(time.Second)
		successor := o.enrol("minion/reused")
		o.faults.FailAll("(*Control).Ban")
		wantError(t, o.arrive(former).Err(), call.Revoked, "another key got its name")
		o.wantLogged("refused only until the overlord restarts")
		if o.isRevoked(successor) {
			t.Error("the key that has the name now is refused too")
		}
	})
}

func TestSubOverlordKeepsListsFromBelowForItsParent(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		// The agent does not run, so it dials nobody.
		up, err := minion.NewEmbedded(minion.Embed{
			Name: "dc1", State: filepath.Join(t.TempDir(), "agent"), Root: t.TempDir(), Parent: "top",
			Addresses: []string{"127.0.0.1:1"}, Trust: o.Trust, Certificate: o.Keys.Server.Load,
			Key: o.Keys.Server.Load().PrivateKey.(*ecdsa.PrivateKey),
		})
		must(t, err)
		defer up.Close()
		o.Parent = &core.Parent{Name: "top", Agent: up}
		o.arrive(o.enrol("minion/web1"), o.signList(3, o.sign("operator/eve")))
		if n := up.Revocations().Union().Number(); n != 3 || o.Storage.Held() {
			t.Errorf("the agent has list %d, held: %v; want list 3 and no hold", n, o.Storage.Held())
		}
	})
}
