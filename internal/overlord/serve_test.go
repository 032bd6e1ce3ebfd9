package overlord

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestMachinesRequestsAreChecked(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	cert := certOf(t, o.Overlord, pki.Minion, "web1")
	m := o.connect(t, cert)
	wantRefusal(t, m.request(t, session.MethodFacts, "[]"), call.Invalid, "facts must be a JSON object")
	for _, method := range []string{session.MethodOffer, session.MethodRenew, session.MethodRecords} {
		wantRefusal(t, m.request(t, method, "[]"), call.Invalid, "arguments: ")
	}
	wantRefusal(t, m.request(t, session.MethodReconnect, "{}"), call.NotFound, "has no address to connect to")

	must(t, o.sessions.requests.Acquire(t.Context(), 256))
	wantRefusal(t, m.request(t, session.MethodFacts, "{}"), call.Busy, "too many requests from machines")
	o.sessions.requests.Release(256)

	coretest.RollBack(t, o.Core)
	for _, method := range []string{session.MethodGrant, session.MethodRecover, session.MethodRenew} {
		wantRefusal(t, m.request(t, method, "{}"), call.Unavailable, "was restored from a backup")
	}
	o.access.SetRevocations(nil, pki.NewRevocations().Add(time.Now(), pki.Revoke(cert.Leaf, "stolen")))
	wantRefusal(t, m.request(t, session.MethodFacts, "{}"), call.Revoked, "stolen")
}

func TestFactsAreFetchedAgainOnlyAfterARestore(t *testing.T) {
	t.Parallel()
	const facts = `{"os":"debian"}`
	o, hello := openIdle(t, freshConfig(t)), &fleetpb.Hello{FactsDigest: make([]byte, 32)}
	s, _ := sessiontest.Link(t, "minion/web1", hello, func(s *session.Session, id uint64, _ *fleetpb.Call) {
		_ = s.Reply(id, &fleetpb.Result{Output: []byte(facts)})
	})
	arrive := func() string {
		o.fleetAPI.Part().Arrived(s)
		o.Background.Wait()
		stored, _ := o.Storage.DB.Minion(t.Context(), "web1")
		return string(stored.Facts)
	}

	if got := arrive(); got != "" {
		t.Errorf("an ordinary session has fetched %s", got)
	}
	coretest.RollBack(t, o.Core)
	if got := arrive(); got != facts {
		t.Errorf("after a restore the facts are %q; want %s", got, facts)
	}

	for ended, want := range map[time.Duration]string{-time.Hour: "{}", time.Hour: facts} {
		o.Started = time.Now().Add(2 * time.Hour) // An earlier process has ended the hold.
		o.Storage.ChangeRestore(func(r *store.Restore) { *r = store.Restore{Ended: time.Now().Add(ended)} })
		err := o.Storage.PutFacts(t.Context(), "web1", []byte("{}"))
		if got := arrive(); got != want || err != nil {
			t.Errorf("facts from %s before the end of the hold become %q, %v; want %s", ended, got, err, want)
		}
	}
}

func TestSessionsAreRefusedWithAReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		eager := certOf(t, o.Overlord, pki.Minion, "eager")
		for range access.SessionsPerMinute {
			o.sessions.connects.Take(time.Now(), "eager", access.SessionsPerMinute)
		}
		if _, err := o.greet(t, eager); err == nil || o.log.count("a machine that connects too often") != 1 {
			t.Errorf("a machine that connects all the time gets %v", err)
		}

		// After a restore, open work must not reach any machine before the overlord has started again.
		o.duringRequest(t, func(context.Context) {
			coretest.RollBack(t, o.Core)
			_, err := o.greet(t, certOf(t, o.Overlord, pki.Minion, "web1"))
			wantError(t, err, "was restored from a backup")
		})
		o.log.await(t, "session over")
	})
}

func TestSessionOutlivesAFaultOfTheStore(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.faults.FailAll("storage.(*Storage).Arrived")
	o.connect(t, certOf(t, o.Overlord, pki.Minion, "web1"))
	o.log.await(t, "cannot store that the machine is online")

	o.record(t, "a")
	_, note := o.Storage.DB.Checkpoint()
	o.record(t, "b", "c")
	o.faults.FailAll("answerHello")
	hello := sessiontest.AddFeatures(&fleetpb.Hello{Checkpoints: [][]byte{note}})
	_, err := o.answerHello(o.Fleet.Session("web1"), hello)
	wantError(t, err, faulttest.Text)
}

func TestNewJournalIsDatedByTheOverlordsClock(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.connect(t, certOf(t, o.Overlord, pki.Minion, "web1"))
	hello := sessiontest.AddFeatures(&fleetpb.Hello{JournalId: []byte("new")})
	out, err := o.answerHello(o.Fleet.Session("web1"), hello)
	if err != nil || out.JournalBirthMs < o.Started.UnixMilli() {
		t.Errorf("the journal was born at %d, %v; want now", out.GetJournalBirthMs(), err)
	}
}

func TestNewSessionReplacesTheOldAndIsAskedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		old := o.connect(t, certOf(t, o.Overlord, pki.Minion, "web1"))
		o.Fleet.SetRefusal(o.Fleet.Session("web1"), "its log differs", session.CheckpointResult{}, time.Now())
		m := o.connect(t, certOf(t, o.Overlord, pki.Minion, "web1"))
		m.asked.await(t, session.MethodCheckpoint)
		wait.Until(t, "the old session ends", func() bool { return old.Err() != nil })
		m.Close(call.Unavailable, "it reboots")
		if o.log.await(t, `reason="disconnected: `); o.Fleet.Session("web1") != nil {
			t.Error("the machine still counts as connected")
		}
	})
}

func TestOnlyTheExpectedMachineIsDialled(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.Fleet.Enrolled("web1")
	stolen := certOf(t, o.Overlord, pki.Minion, "web1")
	o.access.SetRevocations(nil, pki.NewRevocations().Add(time.Now(), pki.Revoke(stolen.Leaf, "stolen")))
	for want, cert := range map[string]*tls.Certificate{
		"minion/web2 answered at this address, but web1 was expected": certOf(t, o.Overlord, pki.Minion, "web2"),
		"stolen": stolen,
	} {
		ln := listenOnLoopback(t)
		go func() {
			if conn, err := ln.Accept(); err == nil {
				defer conn.Close()
				_ = tls.Server(conn, session.ServerTLS(showing(cert))).Handshake() // The overlord breaks it off.
			}
		}()
		must(t, o.Fleet.SetDial("web1", ln.Addr().String()))
		wantRefusal(t, o.dialAgain(t.Context(), "web1"), call.Unavailable, want)
		if why := o.Fleet.WhyAway("web1"); !strings.Contains(why, want) {
			t.Errorf("operators are told %q; want %q", why, want)
		}
	}
}

// A joining host repeats its request after every status but Forbidden.
func TestHoldIsNoFinalRefusalOfANewHost(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	coretest.RollBack(t, o.Core)
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/keys", nil)
	r.Header.Set("Authorization", "Bearer token")

	o.routeByCaller(http.NotFoundHandler()).ServeHTTP(w, r)
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "was restored from a backup") {
		t.Errorf("the answer is %d, %q; want a conflict that names the hold", w.Code, w.Body)
	}
}
