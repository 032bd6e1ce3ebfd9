package standbyhosts

import (
	"bytes"
	"context"
	"crypto"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/metatest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// standing returns the server of a host that stands by, without a port.
func (h *testHost) standing() *standbyServer { return &standbyServer{hs: h.Host, keys: h.Keys} }

func TestRootHostKeepsTheListForStandingBy(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	signed := h.revoke(h.sign(aliceID, time.Now()))
	h.KeepShared(t.Context()) // An overlord with one host has nothing to keep, and returns.
	h.SaveRevocations()
	if _, err := h.Dir.ReadFile(fileRevocations); err == nil {
		t.Error("a host that never stands by has saved the list")
	}
	h.Standby = h.standing()
	oneRound, stop := context.WithCancel(t.Context())
	stop()
	h.KeepShared(oneRound)
	if got, err := h.Dir.ReadFile(fileRevocations); err != nil || !bytes.Equal(got, signed) {
		t.Errorf("the saved list has %d bytes, %v; want the one in force", len(got), err)
	}
	h.block(fileRevocations)
	if h.SaveRevocations(); !h.log.has("cannot save the revocation list") {
		t.Error("a list that cannot be saved is not logged")
	}
}

func TestActiveHostTakesRenewedKeys(t *testing.T) {
	t.Parallel()
	first := activeHost(t)
	h := first.second(first.giveKeys)
	h.Storage, h.Registrar = first.Storage, first.Registrar
	first.renew()
	first.faults.FailAll("takeShared")
	wantError(t, h.takeShared(t.Context()), "injected fault")
	first.faults.Mend()
	first.renew()
	must(t, h.takeShared(t.Context()))
	want := first.Keys.Issuing.Load().Cert
	stored, err := metatest.Get(t.Context(), h.Storage.DB, "issuers")
	must(t, err)
	if !h.Keys.Issuing.Load().Cert.Equal(want) || !strings.Contains(stored, string(pki.MarshalCerts(want))) {
		t.Error("the new issuing CA is not in use, or not in the store")
	}
	if !h.log.has("received renewed keys") {
		t.Error("the renewal is not logged")
	}
	h.block(statedir.FormerCerts)
	wantError(t, h.takeShared(t.Context()), statedir.FormerCerts)
	h.block(statedir.LogKey)
	wantError(t, h.takeShared(t.Context()), statedir.LogKey)
}

func TestSilentRootHostMakesRenewalsOverdue(t *testing.T) {
	t.Parallel()
	h := rootHost(t).second(http.NotFound)
	h.Standby = h.standing()
	later := func() time.Time { return time.Now().Add(2 * awayFor) }
	if got := h.Overdue(later()); got != "" {
		t.Errorf("before the first attempt Overdue = %q", got)
	}
	var keeping sync.WaitGroup
	t.Cleanup(keeping.Wait)
	keeping.Go(func() { h.KeepShared(t.Context()) })
	wait.Until(t, "the failure is noted", func() bool { return h.Overdue(later()) != "" })
	if got := h.Overdue(time.Now()); got != "" {
		t.Errorf("right after the start Overdue = %q", got)
	}
	got := h.Overdue(later())
	named := strings.Contains(got, h.joinedTo.Address) && strings.Contains(got, "it answers 404")
	if !named || strings.Contains(got, "machines") {
		t.Errorf("Overdue = %q; want the host and its answer, and nothing about machines", got)
	}
	if got := h.Overdue(h.Keys.SharedExpiry()); !strings.Contains(got, "and all machines will be locked out on") {
		t.Errorf("when the shared keys are due Overdue = %q", got)
	}
}

func TestStandbySignsForTheActiveHost(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	if first.RenewalSigner() != nil || first.ListSigner() != nil {
		t.Error("the host of the root's key asks another one to sign")
	}
	h, alice := first.second(first.standing().answer), first.sign(aliceID, time.Now())
	csr, err := pki.NewRequest(aliceID, alice.PrivateKey.(crypto.Signer))
	must(t, err)
	leaf, err := h.RenewalSigner()(t.Context(), alice.Leaf.Raw, csr)
	must(t, err)
	if v, err := first.Trust.VerifyRaw([][]byte{leaf}, time.Now()); err != nil || v.Identity != aliceID {
		t.Errorf("the renewed certificate is of %v, %v", v.Identity, err)
	}
	signed, err := h.ListSigner()(t.Context(), nil, []pki.Revoked{pki.Revoke(alice.Leaf, "left")})
	must(t, err)
	list, err := pki.ParseRevocations(first.Keys.RootCert, signed)
	must(t, err)
	h.access.SetRevocations(signed, list)
	if _, err := h.RenewalSigner()(t.Context(), alice.Leaf.Raw, csr); call.CodeOf(err) != call.Denied {
		t.Errorf("a renewal after the revocation gives %v; want a refusal", err)
	}
	_, err = first.second(http.NotFound).RenewalSigner()(t.Context(), alice.Leaf.Raw, csr)
	wantError(t, err, "start dominion overlord on")
}

func TestStandbyNeverGoesBackToAnOlderList(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	older, newer := h.revoke(h.sign(aliceID, time.Now())), h.revoke(h.sign(aliceID, time.Now()))
	for _, signed := range [][]byte{newer, older, nil} {
		if list, err := newestList(h.Dir, h.Keys.RootCert, signed); err != nil || list.Number() != 2 {
			t.Fatalf("newestList = %v, %v; want list 2", list, err)
		}
	}
}

func TestStandbyGivesNoKeysInDoubt(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	r, own, stolen := h.standing(), h.Keys.Server.Load(), h.sign(overlordID, time.Now())
	h.write(fileRevocations, h.revoke(stolen))
	wantAnswer(t, answerOf(r.answer, postAs(t, stolen, PathKeys, nil)), 503, "stands by")
	if r.answer(goneClient{httptest.NewRecorder()}, postAs(t, own, PathKeys, nil)); !h.log.has("cannot send the keys") {
		t.Error("an answer that was not sent is not logged")
	}
	h.block(statedir.TLSKey)
	wantAnswer(t, answerOf(r.answer, postAs(t, own, PathKeys, nil)), 500, "cannot read")
	h.write(fileRevocations, []byte("noise"))
	wantAnswer(t, answerOf(r.answer, postAs(t, own, PathKeys, nil)), 503, "stands by")
}

func TestStandbyRefusesMalformedRenewals(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	r, own := h.standing(), h.Keys.Server.Load()
	for _, body := range []string{"{", `{"hops":-1}`} {
		wantAnswer(t, answerOf(r.answer, postAs(t, own, pathRenew, []byte(body))), 403, "is malformed")
	}
	cut := postAs(t, own, pathRenew, nil)
	cut.Body = io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
	wantAnswer(t, answerOf(r.answer, cut), 500, "")
}

func TestStandbyAnswersWithItsKindAndReleasedWords(t *testing.T) {
	t.Parallel()
	req := postAs(t, nil, "/dominion.v1.FleetService/Status", nil)
	req.Header.Set("Content-Type", "application/json")

	answer := answerOf(rootHost(t).standing().answer, req)
	wantAnswer(t, answer, 503, "stands by")
	if kind := answer.Header().Get("Dominion-Kind"); kind != "standby" {
		t.Errorf("the answer has the kind %q; want standby", kind)
	}
}
