package access

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/work/job"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, what string, err error, want call.Code) {
	t.Helper()
	if call.CodeOf(err) != want {
		t.Errorf("%s: %v; want the code %v", what, err, want)
	}
}

// issue returns a new certificate and its key. The store gets no record of it.
func issue(t *testing.T, ac *Control, identity string) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	id, err := pki.ParseIdentity(identity)
	must(t, err)
	key, err := pki.NewKey()
	must(t, err)
	ca := ac.Keys.Authority()
	if id.Role == pki.Minion {
		ca = ac.Keys.Issuing.Load()
	}
	cert, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(t, err)
	return cert, key
}

func listOf(cert *x509.Certificate) *pki.RevocationList {
	return pki.NewRevocations().Add(time.Now(), pki.Revoke(cert, "lost"))
}

func hold(ac *Control) { ac.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() }) }

func TestOnlyOwnSubOverlordsGetASession(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	connect := func(cert *x509.Certificate) error {
		return ac.VerifyMinion(tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}})
	}
	own, _ := issue(t, ac, "overlord/own")
	other, _ := issue(t, ac, "overlord/other")
	banned, _ := issue(t, ac, "overlord/banned")
	ac.Fleet.EnrolledSub("own")
	wantCode(t, "its own", connect(own), call.OK)
	wantCode(t, "that of another overlord", connect(other), call.Denied)
	if lost, _ := ac.LostSubs(); lost != nil {
		t.Errorf("without a restore, %v are lost", lost)
	}

	hold(ac)
	wantCode(t, "after a restore", connect(other), call.Denied)
	wantCode(t, "after a restore", connect(banned), call.Denied)
	must(t, ac.Ban(t.Context(), pki.Identity{Role: pki.Overlord, Name: "banned"}, "sold"))
	if lost, revoked := ac.LostSubs(); !slices.Equal(lost, []string{"other"}) || !slices.Equal(revoked, []string{"banned"}) {
		t.Errorf("LostSubs = %v, %v; want other, and banned", lost, revoked)
	}
	ac.Fleet.EnrolledSub("other")
	if lost, _ := ac.LostSubs(); lost != nil {
		t.Errorf("after it has enrolled again, %v are lost", lost)
	}

	ac.SetRevocations(nil, listOf(own))
	wantCode(t, "its own, revoked", connect(own), call.Revoked)
}

func TestEverySourceOfRevocationsCounts(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	for name, revoke := range map[string]func(*x509.Certificate){
		"listed":   func(c *x509.Certificate) { ac.SetRevocations(nil, listOf(c)) },
		"returned": func(c *x509.Certificate) { ac.AddReturned(listOf(c)) },
		"unlisted": func(c *x509.Certificate) { ac.AddUnlisted(listOf(c).Entries()) },
		"banned": func(*x509.Certificate) {
			must(t, ac.Ban(t.Context(), pki.Identity{Role: pki.Operator, Name: "banned"}, "lost"))
		},
	} {
		cert, _ := issue(t, ac, "operator/"+name)
		if _, revoked := ac.IsRevoked(cert); revoked {
			t.Errorf("%s is revoked from the start", name)
		}
		revoke(cert)
		if reason, revoked := ac.IsRevoked(cert); !revoked || reason != "lost" {
			t.Errorf("IsRevoked(%s) = %q, %t", name, reason, revoked)
		}
	}
	if n := len(ac.Returned()); n != 2 {
		t.Errorf("%d entries wait for the next list; want the returned and the banned one", n)
	}
}

func TestBanSparesCertificatesThatTheStoreKnows(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	known, _ := issue(t, ac, "minion/web1")
	coretest.PutCert(t, ac.Core, "minion/web1", known.SerialNumber.Text(16), -time.Hour, 0, "")
	must(t, ac.Ban(t.Context(), pki.Identity{Role: pki.Minion, Name: "web1"}, "sold"))
	other, _ := issue(t, ac, "minion/web2")
	for _, cert := range []*x509.Certificate{known, other} {
		if _, revoked := ac.IsRevoked(cert); revoked || len(ac.Returned()) > 0 {
			t.Errorf("the ban refuses %s, or lists %v", cert.URIs, ac.Returned())
		}
	}
}

func TestListInForceNeverGoesBack(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	cert, _ := issue(t, ac, "minion/web1")
	if ac.AddUnlisted(listOf(cert).Entries()); ac.UnlistedWarning() == "" {
		t.Error("no warning tells of a revocation that no list has")
	}
	if !ac.SetRevocations(nil, listOf(cert)) || ac.UnlistedWarning() != "" {
		t.Errorf("the first list is refused, or the warning stays: %q", ac.UnlistedWarning())
	}
	if ac.SetRevocations(nil, pki.NewRevocations().Add(time.Now())) || len(ac.Revocations().Entries()) != 1 {
		t.Error("another list with the same number is in force")
	}
}

func TestOrderNeedsTheSignatureOfItsSender(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	names, err := call.NewNames([]string{"web1"})
	must(t, err)
	now := time.Now().Truncate(time.Millisecond)
	order := &call.Order{
		Job: call.NewJobID(now), Method: "test.ping", IssuedAt: now, NotBefore: now, Expiry: now.Add(time.Hour),
		Count: names.Len(), Root: names.Root(),
	}
	alice, aliceKey := issue(t, ac, "operator/alice")
	bob, bobKey := issue(t, ac, "operator/bob")
	lost, lostKey := issue(t, ac, "operator/alice")
	sub, subKey := issue(t, ac, "overlord/alice")
	foreign, foreignKey := issue(t, opened(t), "operator/alice")
	ac.SetRevocations(nil, listOf(lost))
	for _, tt := range []struct {
		name, sender string
		cert         []byte
		key          *ecdsa.PrivateKey
		want         call.Code
	}{
		{"her own", "operator/alice", alice.Raw, aliceKey, call.OK},
		{"that of bob", "operator/alice", bob.Raw, bobKey, call.Denied},
		{"another key", "operator/alice", alice.Raw, bobKey, call.BadOrder},
		{"a revoked key", "operator/alice", lost.Raw, lostKey, call.Revoked},
		{"no operator", "overlord/alice", sub.Raw, subKey, call.Denied},
		{"another fleet", "operator/alice", foreign.Raw, foreignKey, call.Denied},
		{"no certificate", "operator/alice", []byte("text"), aliceKey, call.BadOrder},
	} {
		sender, err := pki.ParseIdentity(tt.sender)
		must(t, err)
		p := new(job.Plan)
		p.Signed, err = call.Sign(order, tt.key, tt.cert)
		must(t, err)
		wantCode(t, tt.name, ac.VerifySigner(caller.Caller{Identity: sender}, p), tt.want)
	}
}

func TestOnlyOperatorsAndRootAreServed(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	overTLS := func(identity, path string) *http.Request {
		cert, _ := issue(t, ac, identity)
		r := httptest.NewRequest(http.MethodPost, path, nil)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
		return r
	}
	const status, jobs = apipbconnect.FleetServiceStatusProcedure, apipbconnect.FleetServiceJobsProcedure
	overSocket := func(uid uint32) *http.Request {
		ctx := context.WithValue(t.Context(), serving.ConnKey{}, serving.LocalConn{UID: uid})
		return httptest.NewRequestWithContext(ctx, http.MethodPost, jobs, nil)
	}
	wantServed := func(what string, r *http.Request, want bool) {
		t.Helper()
		served := false
		h := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })
		if ac.OperatorsOnly(h).ServeHTTP(httptest.NewRecorder(), r); served != want {
			t.Errorf("%s: served is %t; want %t", what, served, want)
		}
	}
	ac.uid = 1000
	wantServed("root", overSocket(0), true)
	wantServed("the daemon's user", overSocket(1000), true)
	wantServed("another user", overSocket(1001), false)
	wantServed("no certificate", httptest.NewRequest(http.MethodPost, status, nil), false)
	wantServed("an overlord", overTLS("overlord/low", status), false)
	wantServed("an operator", overTLS("operator/alice", jobs), true)
	hold(ac)
	wantServed("an operator during a hold", overTLS("operator/alice", jobs), false)
	wantServed("the status during a hold", overTLS("operator/alice", status), true)
	wantServed("root during a hold", overSocket(0), true)
}
