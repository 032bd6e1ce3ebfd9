package certs

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/wire/stream"
)

type revocation = apipb.RevokeCertRequest

func (o *site) tryRevoke(r *revocation) (*apipb.RevokeCertResponse, error) {
	defer settle()
	return ask(o.asRoot(), o.RevokeCert, r)
}

func (o *site) revoke(r *revocation) *apipb.RevokeCertResponse {
	o.t.Helper()
	out, err := o.tryRevoke(r)
	must(o.t, err)
	return out
}

// wantFault fails the store within a function, and wants that fault as the answer to a revocation.
func (o *site) wantFault(within string, r *revocation) {
	o.t.Helper()
	o.faults.FailAll(within)
	defer o.faults.Mend()
	wantError(o.t, errorOf(o.tryRevoke(r)), call.Unavailable, faulttest.Text)
}

// addWeb1 enrols a machine with facts, as a member of the group web.
func (o *site) addWeb1() *tls.Certificate {
	cert := o.enrol("minion/web1")
	coretest.AddMachine(o.t, o.Core, "web1", "{}")
	coretest.SetGroup(o.t, o.Core, "web", "web1", "web2")
	return cert
}

// traces tells where the overlord still knows web1.
type traces struct{ fleet, group, facts bool }

func (o *site) wantTraces(when string, want traces) {
	o.t.Helper()
	_, inFleet := o.Fleet.State("web1")
	members, _ := o.Storage.Group("web")
	_, err := o.Storage.DB.Minion(o.t.Context(), "web1")
	if got := (traces{inFleet, slices.Contains(members, "web1"), err == nil}); got != want {
		o.t.Errorf("%s: %+v; want %+v", when, got, want)
	}
}

func TestRevokedMachineLeavesFleetAndGroupsAndKeepsItsFacts(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		web1 := o.connect(o.addWeb1())
		coretest.SetGroup(t, o.Core, "db", "db1")
		o.wantFault("(*Registrar).ApplyRemovals", &revocation{Name: "web1"})
		if out := o.revoke(&revocation{DryRunName: "web1"}); !slices.Equal(out.Groups, []string{"web"}) {
			t.Errorf("dry run = %v; want the group web", out)
		}
		o.wantTraces("after a fault and a dry run", traces{true, true, true})

		o.revoke(&revocation{Name: "web1", Reason: "stolen"})
		wantError(t, web1.Err(), call.Revoked, "stolen")
		o.wantTraces("after the revocation", traces{facts: true})
		wantError(t, errorOf(o.tryRevoke(&revocation{DryRunName: "web1"})), call.NotFound, "web1")
	})
}

func TestRevocationStandsAndItsCleanupCanBeRepeated(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		cert := o.addWeb1()
		o.faults.FailAll("forgetMachine")
		_, err := o.tryRevoke(&revocation{Name: "web1"})
		wantError(t, err, call.Failed, "not deleted yet: "+faulttest.Text+"; to finish, run: dominion machines remove web1")
		if _, revoked := o.Access.IsRevoked(cert.Leaf); !revoked {
			t.Error("the machine is not revoked")
		}
		o.wantLogged("cannot delete groups, labels, facts or rules")

		o.faults.FailOnce("readNameState", 1)
		_, err = o.tryRevoke(&revocation{Name: "web1", Forget: true})
		wantError(t, err, call.Unavailable, faulttest.Text)
		o.revoke(&revocation{DryRunName: "web1", Forget: true})
		o.wantTraces("after a fault and a dry run", traces{group: true, facts: true})
		o.revoke(&revocation{Name: "web1", Forget: true})
		o.wantTraces("after the removal", traces{})
	})
}

func TestRemovalUnderTheWrongRoleRemovesNothing(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.addWeb1()
		for _, role := range []string{"overlord", "operator"} {
			_, err := o.tryRevoke(&revocation{Name: "web1", Role: role, Forget: true})
			wantError(t, err, call.NotFound, "web1")
		}
		o.enrol("operator/web1")
		o.revoke(&revocation{Name: "web1", Role: "operator", Forget: true})
		o.wantTraces("after an operator of that name was removed", traces{true, true, true})
	})
}

func TestRevocationNamesTheOpenJobsOfAnOperator(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		id := o.storeJob(o.enrol("operator/alice"), "test.ping", "web1")
		o.storeJob(o.enrol("operator/bob"), "test.ping", "web1")
		for _, forget := range []bool{false, true} {
			r := &revocation{Name: "alice", Role: "operator", Forget: forget}
			o.wantFault("OpenOf", r)
			if out := o.revoke(r); !slices.Equal(out.Jobs, []string{id}) {
				t.Errorf("%v: jobs %q; want %s", r, out.Jobs, id)
			}
		}
	})
}

func TestDryRunShowsWhatDependsOnACertificate(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.enrol("minion/web1")
		o.enrol("minion/web2")
		o.enrol("overlord/dc1")
		coretest.WriteFile(t, o.Core, "map", "dc1: {far1: {}}\n")
		alice := o.enrol("operator/alice")
		terminal := o.storeJob(alice, stream.MethodTerminal, "web1")
		o.storeJob(alice, "test.ping", "web2")
		must(t, o.Jobs.LoadOpen(t.Context()))
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{alice.Leaf}}
		watch := o.Access.OperatorsOnly(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-o.Life.Done() }))
		o.Background.Go(func() { watch.ServeHTTP(httptest.NewRecorder(), request) })
		settle()

		out := o.revoke(&revocation{DryRunName: "web1"})
		if !slices.Equal(out.Jobs, []string{terminal}) || out.Streams != 1 {
			t.Errorf("web1: %v; want its terminal", out)
		}
		if out := o.revoke(&revocation{DryRunName: "alice", Role: "operator"}); len(out.Jobs) != 2 || out.Streams != 1 {
			t.Errorf("alice: %v; want both jobs and the open request", out)
		}
		if err := o.Routes.LoadDirectory(t.Context()); err != nil {
			t.Fatal(err)
		}
		if out := o.revoke(&revocation{DryRunName: "dc1", Role: "overlord"}); out.Machines != "far1" {
			t.Errorf("dc1: %v; want the machine below it", out)
		}
	})
}

func TestNameCanBeRevokedAlthoughARestoreLostItsCertificate(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		lost := o.connect(o.sign("minion/lost"))
		o.Storage.Hold(t.Context(), "a test")
		if out := o.revoke(&revocation{Name: "lost"}); !out.Unrecorded {
			t.Errorf("RevokeCert = %v; want it unrecorded", out)
		}
		wantError(t, lost.Err(), call.Revoked, "revoked by local/root")

		o.wantFault("SaveRestore", &revocation{Name: "unsaved"})
		o.faults.FailAll("(*Storage).Record")
		o.revoke(&revocation{Name: "unaudited"})
		o.wantLogged("could not be written to the audit log")
		o.faults.Mend()

		must(t, o.Storage.EndHold(t.Context(), func(*store.Tx) error { return nil }))
		wantError(t, errorOf(o.tryRevoke(&revocation{Name: "late"})), call.NotFound, "it is refused from now on")
		if _, revoked := o.Access.IsRevoked(o.sign("minion/late").Leaf); !revoked {
			t.Error("the name that was revoked after the hold is admitted")
		}
	})
}
