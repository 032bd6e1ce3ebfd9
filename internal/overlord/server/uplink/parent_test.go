package uplink

import (
	"context"
	"crypto/ed25519"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// Ages of certificates.
const (
	ageDue     = pki.OverlordLife * 9 / 10
	ageExpired = pki.OverlordLife + 24*time.Hour
	ageFuture  = -48 * time.Hour
)

// An enrolment that fails at any step leaves no certificate, so the next start asks again.
func TestEnrolmentIsWholeOrRepeated(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	fails := func(what, text string) {
		t.Helper()
		if wantError(t, what, s.Enrol(t.Context()), text); s.Keys.RootCert != nil {
			t.Fatalf("%s: mid has certificates", what)
		}
	}
	s.Config.TokenFile = filepath.Join(t.TempDir(), "lost.token")
	fails("without the token's file", "lost.token")
	s.Config.TokenFile = ""
	s.top.rejects()
	fails("a parent that rejects", enrol.ErrRejected.Error())
	signed, _ := s.top.list(2)
	s.top.grants(0, signed)
	unblock := s.block(statedir.Parent)
	fails("the parent's name cannot be saved", "write")
	unblock()
	s.faults.FailAll("enrolWithParent")
	fails("the list cannot be stored", faulttest.Text)
	s.faults.Mend()
	unblock = s.block(statedir.TLSCert)
	fails("the certificate cannot be saved", statedir.TLSCert)
	unblock()

	s.Config.Names = []string{"mid.example.org"}
	check(t, s.Enrol(t.Context()))
	if s.Parent.Name != "top" || s.storedList() != 2 || !s.logged("the names setting is ignored") {
		t.Errorf("parent %q, list %d; want top, 2, and a warning about names", s.Parent.Name, s.storedList())
	}
}

func TestStartNeedsTheStatementAboutItsOwnLog(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	check(t, s.Enrol(t.Context()))
	other := must(pki.SignLogKey(s.top.root, pki.LogKey{
		LogID: "other", Overlord: "mid", PublicKey: s.Keys.LogKey.Public().(ed25519.PublicKey), NotAfter: time.Now(),
	}))
	check(t, s.Dir.WriteFile(statedir.LogCert, other))
	wantError(t, "another log", s.Enrol(t.Context()), "it belongs to a different audit log (other)")
	check(t, s.Dir.WriteFile(statedir.LogCert, []byte("damaged")))
	_, damaged := pki.OpenLogKey(s.Keys.RootCert, []byte("damaged"))
	wantError(t, "a damaged file", s.Enrol(t.Context()), damaged.Error())
	check(t, s.Dir.Remove(statedir.LogCert))
	wantError(t, "no file", s.Enrol(t.Context()), "no such file")
}

func TestEachNewReasonToWaitIsLogged(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	said := s.tellJoining(enrol.Progress{Err: errors.New("refused")}, "")
	said = s.tellJoining(enrol.Progress{Err: errors.New("no route")}, said)
	if !s.logged("error=refused") || !s.logged(`error="no route"`) || said != "no route" {
		t.Errorf("the last reason is %q; want both in the log", said)
	}
}

func TestAgentAndOverlordStartWithTheNewerList(t *testing.T) {
	t.Parallel()
	s := newSub(t)
	check(t, s.Enrol(t.Context()))
	s.Access.SetRevocations(s.top.list(1))
	check(t, s.StartAgent(t.Context()))
	agent := s.Parent.Agent
	if held := agent.Revocations(); len(held) != 1 || held[0].List.Number() != 1 {
		t.Errorf("the agent has %v; want the overlord's list", held)
	}
	wantError(t, "a second agent", s.StartAgent(t.Context()), "the overlord's own agent")

	// Only the agent has the next list, as if the process had ended before the overlord adopted it.
	s.Parent.Agent = nil
	signed, _ := s.top.list(2)
	check(t, errors.Join(agent.TakeRevocations(signed), agent.Close(), s.StartAgent(t.Context())))
	if s.Access.Revocations().Number() != 2 || s.storedList() != 2 {
		t.Errorf("list %d is in force and %d is stored; want 2", s.Access.Revocations().Number(), s.storedList())
	}

	check(t, s.Parent.Agent.Close())
	s.Parent.Agent = nil
	_, list := s.top.list(3)
	s.Access.SetRevocations([]byte("damaged"), list)
	wantError(t, "a damaged list", s.StartAgent(t.Context()), "pass the revocation list to the agent")
}

func TestListsOfTheParentTakeEffect(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	newer, _ := s.top.list(3)
	check(t, s.Parent.Agent.TakeRevocations(newer))
	wait.Until(t, "the list is in force", func() bool { return s.Access.Revocations().Number() == 3 })

	// A root that was restored has lost an entry of an older list.
	operator := s.top.certOf(pki.Operator, "eve").Leaf
	older, _ := s.top.list(2, pki.Revoke(operator, "left"))
	check(t, s.Parent.Agent.TakeRevocations(older))
	if _, revoked := s.Access.IsRevoked(operator); !revoked {
		t.Error("the entry of the older list does not hold")
	}
}

func TestListHoldsAlthoughTheStoreFails(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	signed, list := s.top.list(1)
	s.faults.FailAll("uplink.(*Link).storeList")
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	s.Adopt(gone, signed, list)
	if s.Access.Revocations().Number() != 1 || s.storedList() != 0 || !s.logged("cannot store the revocation list") {
		t.Errorf("list %d is in force and %d is stored; want 1, none, and an error in the log",
			s.Access.Revocations().Number(), s.storedList())
	}
	wait.Until(t, "the write has failed", s.faults.Struck)
	s.faults.Mend()
	wait.Until(t, "the list is stored", func() bool { return s.storedList() == 1 })
}

func TestRenewalTakesOnlyNewerCertificatesOfTheRoot(t *testing.T) {
	t.Parallel()
	s := enrolled(t, ageDue)
	had, req := s.Keys.Server.Load(), must(s.subRequest())
	wantCode(t, "without a session", s.Renew(t.Context()), call.Unavailable, "not connected to its parent")
	s.connect()
	stranger := &parent{root: must(pki.NewRoot(time.Now()))}
	for _, tt := range []struct {
		answer any
		want   string
	}{
		{call.Errorf(call.Busy, "not now"), "not now"},
		{session.GrantResult{State: "odd"}, `responded with the unknown state "odd"`},
		{session.GrantResult{State: session.GrantRejected, Detail: "revoked"}, "did not renew the certificates: " +
			"revoked"},
		{stranger.grant(req, 0), pki.ErrUntrusted.Error()},
		{s.top.grant(req, ageDue+time.Hour), "expire before the current ones"},
	} {
		s.top.says(session.MethodGrant, tt.answer)
		wantError(t, "Renew", s.Renew(t.Context()), tt.want)
	}
	s.top.says(session.MethodGrant, s.top.grant(req, 0))
	unblock := s.block(statedir.TLSCert)
	if wantError(t, "Renew", s.Renew(t.Context()), statedir.TLSCert); s.Keys.Server.Load() != had {
		t.Fatal("a renewal that failed has replaced the certificate")
	}
	unblock()
	if check(t, s.Renew(t.Context())); !s.Keys.RenewAt().After(time.Now()) {
		t.Error("the certificates are still due")
	}
}

func TestFailedRenewalIsLogged(t *testing.T) {
	t.Parallel()
	s := enrolled(t, ageDue)
	s.background(func(ctx context.Context) { _ = s.KeepRenewed(ctx) })
	s.awaitLog("cannot renew this overlord's certificates")
}

// A certificate that is not valid yet gets no session, so it cannot be renewed.
func TestCertificateFromTheFutureIsReplaced(t *testing.T) {
	t.Parallel()
	s := enrolled(t, ageFuture)
	s.top.grants(0, nil)
	s.background(func(ctx context.Context) { _ = s.KeepRenewed(ctx) })
	wait.Until(t, "the certificates are valid", func() bool { return !s.Keys.RenewAt().IsZero() })
}

func TestRejoinKeepsTheNewerCertificates(t *testing.T) {
	t.Parallel()
	s := enrolled(t, ageDue)
	had, attempts := s.Keys.Server.Load(), make(chan struct{}, 100)
	s.top.onEnrol(func(pki.OverlordRequest) (session.GrantResult, error) {
		if attempts <- struct{}{}; len(attempts) > 1 {
			return session.GrantResult{State: session.GrantRejected}, nil
		}
		return session.GrantResult{}, errors.New("starting")
	})
	if err := s.Rejoin(t.Context()); err == nil || len(attempts) != 1 {
		t.Errorf("a parent that is not ready: %v after %d attempts; want an error after one", err, len(attempts))
	}
	signed, _ := s.top.list(1)
	s.top.grants(ageDue+time.Hour, signed)
	if check(t, s.Rejoin(t.Context())); len(s.Parent.Agent.Revocations()) != 1 {
		t.Error("the list that came with the answer is not taken")
	}
	s.top.grants(0, nil)
	unblock := s.block(statedir.TLSCert)
	if wantError(t, "Rejoin", s.Rejoin(t.Context()), statedir.TLSCert); s.Keys.Server.Load() != had {
		t.Fatal("an older or unsaved certificate has replaced the current one")
	}
	unblock()
	if check(t, s.Rejoin(t.Context())); s.Keys.Server.Load() == had {
		t.Error("the fresh certificate is not used")
	}
}

// A sub-overlord that was revoked while it was down learns of it only when it asks for certificates again.
func TestRejectedSubOverlordDropsTheWorkOfItsParent(t *testing.T) {
	t.Parallel()
	s := enrolled(t, ageExpired)
	r := s.begin(s.order("m1"))
	s.top.rejects()
	s.faults.FailAll("sharedrules.(*Keeper).Inherit")
	s.background(s.KeepEnrolled)
	s.awaitLog("cannot remove the parent's rules from the store")
	got := s.outcome(r)
	if got != call.CodeOf(recheck.ErrOverlordRevoked) || !s.logged("cannot get new certificates") {
		t.Errorf("the waiting call ends with %v; want it refused, and a warning", got)
	}
}
