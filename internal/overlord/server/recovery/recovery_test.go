package recovery

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/wire/session"
)

// run starts Run, and returns the channel of its result.
func (o *site) run() <-chan error {
	done := make(chan error, 1)
	o.Background.Go(func() { done <- o.Run(o.Life) })
	return done
}

// wantNotices wants one notice for each text, in this order.
func (o *site) wantNotices(texts ...string) {
	o.t.Helper()
	var got []string
	for _, n := range o.Notices() {
		got = append(got, n.Text)
	}
	if !slices.EqualFunc(got, texts, strings.Contains) {
		o.t.Errorf("notices %q; want %q", got, texts)
	}
}

func TestRestoreFoundWithAJobOpenRestartsOnceTheHoldIsStored(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.storeJob()
		must(t, o.Jobs.LoadOpen(t.Context()))
		o.faults.FailAll("SaveRestore")
		done := o.run()
		o.Storage.Hold(t.Context(), "a test")
		wantError(t, errorOf(o.tryRecover(&request{Confirm: true})), call.Unavailable, "is restarting to put its "+
			"jobs on hold")
		if len(done) > 0 {
			t.Fatalf("Run = %v, and the next start would know of no hold", <-done)
		}
		o.faults.Mend()
		if settle(); len(done) == 0 || !errors.Is(<-done, ErrRestored) {
			t.Error("Run did not end with ErrRestored")
		}
		if r, err := o.Storage.DB.Restore(t.Context()); err != nil || !r.Held() {
			t.Errorf("stored state %+v, %v; want the hold", r, err)
		}
	})
}

func TestSessionOfASubOverlordIsOpenWork(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.connect(o.enrol("overlord/dc1"))
		if o.Storage.Hold(t.Context(), "a test"); !o.MustRestart() {
			t.Error("MustRestart = false")
		}
	})
}

// Its lists may prove a restore, and the job may have been cancelled since the backup.
func TestWaitingJobReachesAMachineOnlyIfItsListsProveNothing(t *testing.T) {
	for name, restored := range map[string]bool{"older list": false, "unknown list": true} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, o *site) {
				o.revoke("operator/eve")
				web1, list := o.enrol("minion/web1"), o.signList(1)
				if restored {
					list = o.signList(2)
				}
				o.storeJob()
				must(t, o.Jobs.LoadOpen(t.Context()))
				o.Jobs.ResumeAll()
				settle()
				if a := o.arrive(web1, list); (a.calls["test.ping"] == 0) != restored {
					t.Errorf("calls %v", a.calls)
				}
			})
		})
	}
}

func TestReturnedRevocationsAreEnforcedUntilTheyCanBeStored(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		eve := o.sign("operator/eve")
		signed := o.signList(3, eve)
		o.hold()
		o.wantNotices("the store was restored (a test)")
		o.mustRecover(&request{Confirm: true})
		o.faults.FailAll("uniteLists")
		done := o.run()
		if o.arrive(o.enrol("minion/web1"), signed); !o.isRevoked(eve) {
			t.Error("the operator is admitted")
		}
		o.wantNotices("not yet in a signed list: 1")
		o.wantLogged("merge the revocation lists")
		o.faults.Mend()
		if settle(); o.Access.Revocations().Number() != 4 || len(done) > 0 {
			t.Errorf("list %d, Run has ended: %v; want list 4", o.Access.Revocations().Number(), len(done) > 0)
		}
		o.wantNotices()
	})
}

func TestStatusNamesPeersThatARestoreHasCutOff(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.hold()
		o.mustRecover(&request{Confirm: true})
		for _, id := range []string{"overlord/dc1", "overlord/dc2"} {
			state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{o.sign(id).Leaf}}
			wantError(t, o.Access.VerifyMinion(state), call.Denied, id)
		}
		must(t, o.Access.Ban(t.Context(), o.identity("overlord/dc2"), "stolen"))
		o.wantNotices("may still run orders: dc2", "are refused: dc1")
	})
}

func TestMachinesAreShownACheckpointAfterACancellation(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		a, id := o.connect(o.enrol("minion/web1")), o.storeJob()
		o.Background.Go(func() { o.WitnessChanges(o.Life) })
		if settle(); len(a.calls) > 0 {
			t.Errorf("calls %v before any cancellation", a.calls)
		}
		must(t, o.Storage.CancelJob(t.Context(), caller.From(o.asRoot()), id))
		if settle(); a.calls[session.MethodCheckpoint] == 0 {
			t.Errorf("calls %v; want a checkpoint", a.calls)
		}
	})
}
