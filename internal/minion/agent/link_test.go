package agent

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
)

func openJournal(t *testing.T, dir string) *journal.Journal {
	j := Must[*journal.Journal](t)(journal.Open(dir, journal.Options{}))
	t.Cleanup(func() { _ = j.Close() })
	return j
}

func TestPeerMustBeAnOverlordUnderTheRoot(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a := newAgent(t, f, nil)
	verify := func(c *x509.Certificate) error {
		return a.VerifyPeer(tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}})
	}
	WantError(t, verify(f.Operator(t, "dc1").Cert), "operator/dc1 is not an overlord")
	WantError(t, verify(NewFleet(t).Overlord.Leaf), pki.ErrUntrusted.Error())
	near, _ := net.Pipe()
	WantError(t, a.Serve(t.Context(), tls.Client(near, new(tls.Config))), "create the session")
}

func TestRevokedOverlordsHelloChangesNothing(t *testing.T) {
	t.Parallel()
	for _, inHello := range []bool{false, true} {
		f := NewFleet(t)
		a, o, list := newAgent(t, f, nil), NewOverlord(t, f), f.Revoking(t, 1, f.Overlord.Leaf)
		o.Hello = func(_, h *fleetpb.Hello) {
			if h.Sharers = []*fleetpb.OverlordName{{Name: "dc2"}}; inHello {
				h.Revocations = list
			}
		}
		conn := Pipe(t, a, o, true)
		if !inHello {
			Must[uint64](t)(a.TakeRevocations(list))
		}
		WantErrorCode(t, a.Serve(t.Context(), conn), call.Revoked)
		if a.shares("dc1", "dc2") || len(a.notes()) != 0 {
			t.Errorf("list in HELLO: %t; its sharer or its checkpoint was taken", inHello)
		}
	}
}

func TestDoubtsAboutAHelloAreLoggedOnce(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a, log := loggedAgent(t, f, nil)
	o := NewOverlord(t, f)
	o.Hello = func(_, h *fleetpb.Hello) {
		h.TimeMs = time.Now().Add(time.Hour).UnixMilli()
		h.JournalBirthMs, h.Revocations = h.TimeMs, []byte("noise")
	}
	p := Piped(t, a, o)
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	for _, text := range []string{"clock differs", "revocation list refused", "journal start time from the overlord"} {
		log.Want(t, text, 1)
	}
	old := f.Call(t, Draft{Method: "test.ping", Issued: time.Now().Add(-30 * time.Minute)})
	if r := p.Do(old); !strings.Contains(r.Detail, "behind that of overlord/dc1") {
		t.Errorf("result = %v; want the way in which the clocks differ", r)
	}
	early := f.Call(t, Draft{Method: "test.ping", Issued: time.Now().Add(time.Hour)})
	if r := p.Do(early); !strings.Contains(r.Detail, "behind the operator's") {
		t.Errorf("result = %v; want the operator's clock as the witness", r)
	}

	// An overlord that tells no time has no say about this clock.
	o = NewOverlord(t, f)
	o.Hello = func(_, h *fleetpb.Hello) { h.TimeMs, h.JournalBirthMs = 0, 0 }
	WantCode(t, Piped(t, a, o).Do(old), call.OK)
	log.Want(t, "journal start time from the overlord", 1)
}

func TestBirthIsTakenOnceTheClockIsRight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, behind := NewFleet(t), make(chan time.Duration, 1)
		behind <- 10 * time.Minute
		a := newAgent(t, f, func(o *Options) {
			o.Now = func() time.Time { d := <-behind; behind <- d; return time.Now().Add(-d) }
		})
		birth, p := time.Now(), Piped(t, a, NewOverlord(t, f))
		if a.bornMs() != 0 {
			t.Error("a birth was taken that this clock contradicts")
		}
		<-behind
		behind <- 0
		WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
		if got := Piped(t, a, NewOverlord(t, f)).Session.PeerHello().JournalBirthMs; got != birth.UnixMilli() {
			t.Errorf("HELLO tells the birth %d; want %d", got, birth.UnixMilli())
		}
	})
}

func TestOverlordLearnsThatTheJournalIsBroken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, j := NewFleet(t), openJournal(t, t.TempDir())
		o := NewOverlord(t, f)
		desk := NewDesk(o, session.MethodRefused, ErrFault)
		Piped(t, newAgent(t, f, nil), o)
		a, log := loggedAgent(t, f, func(o *Options) { o.Journal = j })
		WantNil(t, j.Close())
		p := Piped(t, a, o)
		var r session.CheckpointResult
		WantNil(t, json.Unmarshal(Must[[]byte](t)(p.Own(session.MethodCheckpoint, []byte("{}"))), &r))
		if Pass(0); !strings.Contains(r.Refuses, "closed") || len(desk.Calls()) != 1 {
			t.Errorf("it refuses orders because %q, and says so %d times", r.Refuses, len(desk.Calls()))
		}
		if string(p.Session.PeerHello().JournalId) != string(j.ID()) {
			t.Error("HELLO has another id than the journal")
		}
		log.Want(t, "cannot save the start time of the journal", 1)
		log.Want(t, "cannot notify the overlord that its orders are refused", 1)
	})
}

func TestUnreadableArgumentsOfSessionMethodsAreInvalid(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	p := Piped(t, newAgent(t, f, nil), NewOverlord(t, f))
	for _, method := range []string{
		session.MethodJob, session.MethodCheckpoint, session.MethodRevocations, session.MethodLists,
		session.MethodOutput, session.MethodAttach,
	} {
		_, err := p.Own(method, []byte("["))
		WantErrorCode(t, err, call.Invalid)
		WantError(t, err, "JSON")
	}
	for method, code := range map[string]call.Code{
		session.MethodJob: call.Invalid, session.MethodOutput: call.Invalid,
		session.MethodMap: call.NotFound, session.MethodRules: call.NotFound,
	} {
		_, err := p.Own(method, []byte(`{"job":"x"}`))
		WantErrorCode(t, err, code)
	}
	if _, err := p.Own(session.MethodOffer, nil); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestOnlyTheJobsOverlordMayCancelOrReleaseIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, g := NewFleet(t), NewGate()
		a := newAgent(t, f, gated(t, g, func(o *Options) { o.Overlords = []string{"dc1", "dc2"} }))
		p, c := Piped(t, a, NewOverlord(t, f)), f.Call(t, Draft{Method: "gate.wait"})
		job, answer := JobOf(t, c), p.Start(c)
		<-g.Begun
		askOf(t, Piped(t, a, OtherOverlord(t, f, "dc2")), job, true)
		Pass(0)
		close(g.Open)
		WantCode(t, answer.Wait(), call.OK)
		WantNil(t, p.Session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: [][]byte{job[:]}}))
		if r := askOf(t, p, job, false); r.Code != 0 {
			t.Errorf("before it is stored, the result is %+v", r)
		}
		if own, other := a.states.finished("dc1", 9), a.states.finished("dc2", 9); len(own) != 1 || len(other) != 0 {
			t.Errorf("%v waits for dc1, and %v for dc2", own, other)
		}
		if got := a.states.finished("dc1", 0); len(got) != 0 {
			t.Errorf("%v exceeds the limit", got)
		}
	})
}

func TestReplacedSessionStartsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := NewFleet(t)
		a, log := loggedAgent(t, f, nil)
		p, c := Piped(t, a, NewOverlord(t, f)), f.Call(t, Draft{Method: "test.ping"})
		a.FindLink("dc1").replace()
		p.Start(c)
		Pass(0)
		p = Piped(t, a, NewOverlord(t, f))
		WantCode(t, p.Do(c), call.OK)
		WantCode(t, p.Do(c), call.Repeated)
		p.Session.Close(call.Unavailable, "restart")
		if Pass(0); a.Connected("dc1") {
			t.Error("it is connected without a session")
		}
		log.Want(t, "call refused", 1)
		log.Want(t, "cannot deliver the result", 0)
	})
}

func TestSessionThatEndsAsRevokedStopsWaitingWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, g := NewFleet(t), NewGate()
		a := newAgent(t, f, gated(t, g, func(o *Options) { o.MaxRunning = 1 }))
		p, c := Piped(t, a, NewOverlord(t, f)), f.Call(t, Draft{Method: "gate.wait"})
		p.Start(f.Call(t, Draft{Method: "gate.wait"}))
		p.Start(c)
		Pass(0)
		list := session.RevocationsArgs{List: f.Revoking(t, 1, f.Overlord.Leaf)}
		_, err := p.Own(session.MethodRevocations, ToJSON(t, list))
		if Pass(0); err == nil {
			t.Error("the session goes on")
		}
		close(g.Open)
		Pass(0)
		if _, r, _ := a.states.memory.Find(JobOf(t, c)); call.Code(r.GetCode()) != call.Revoked || len(g.Begun) != 1 {
			t.Errorf("the call that waited ended with %v", r)
		}
	})
}

func TestUnchangedCheckpointIsNotSavedAgain(t *testing.T) {
	t.Parallel()
	f, saves, ahead := NewFleet(t), 0, time.Duration(0)
	a := newAgent(t, f, func(o *Options) {
		o.save = func(string, []byte) error { saves++; return nil }
		o.Now = func() time.Time { return time.Now().Add(ahead) }
	})
	for range 2 {
		if WantNil(t, a.takeHead("dc1", f.Log.Head(t, a.notes()))); saves != 1 {
			t.Errorf("%d saves", saves)
		}
	}
	_, _, _, err := a.auditTrust("dc1").LogKey(NewFleet(t).Log.Key)
	WantError(t, err, "signature")
	ahead = pki.OverlordLife + time.Hour
	WantError(t, a.takeHead("dc1", f.Log.Head(t, a.notes())), "it expired at")
}

func TestOlderListKeepsItsEntriesUntilANewerOneHasThem(t *testing.T) {
	t.Parallel()
	f, saved := NewFleet(t), make(map[string][]byte)
	restart := func() *Agent {
		return newAgent(t, f, func(o *Options) {
			o.saved, o.save = saved, func(name string, b []byte) error { saved[name] = b; return nil }
		})
	}
	a, older, newer := restart(), f.Revoking(t, 1, f.Alice.Cert), f.Revoking(t, 2)
	if a.listLost.Load() || len(saved) != 0 {
		t.Errorf("a new machine takes its list for lost, and saves %q", saved)
	}
	Must[uint64](t)(a.TakeRevocations(older))
	if r, err := a.answerRevocations(ToJSON(t, session.RevocationsArgs{List: newer})); err != nil || !r.Others {
		t.Errorf("a list without the entry is answered with %+v, %v", r, err)
	}
	a = restart()
	WantErrorCode(t, a.MayRun("dc1", f.Alice.Cert, roster.Claim{}, policy.Request{
		Who: policy.Subject{Name: "alice"}, Calls: policy.CallsOf("test.ping"),
	}), call.Revoked)
	r, err := a.answerLists(ToJSON(t, session.ListsArgs{Seen: [][]byte{pki.ListDigest(newer)}}))
	if err != nil || string(r.List) != string(older) {
		t.Errorf("the overlord does not get the list that it lacks: %v", err)
	}
	Must[uint64](t)(a.TakeRevocations(f.Revoking(t, 3, f.Alice.Cert)))
	if got := string(saved[fileOtherLists.Name]); got != "[]" {
		t.Errorf("the other lists are %s; want none", got)
	}
	saved[fileOtherLists.Name] = []byte("noise")
	if restart(); string(saved[fileOtherLists.Name+".damaged"]) != "noise" {
		t.Error("the damaged lists were not set aside")
	}
}

func TestStateThatCannotBeSavedStaysInForce(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a, log := loggedAgent(t, f, func(o *Options) { o.save = func(string, []byte) error { return ErrFault } })
	Must[uint64](t)(a.TakeRevocations(f.Revoking(t, 1, f.Alice.Cert)))
	log.Want(t, "cannot save a state file", 1)
	WantCode(t, Piped(t, a, NewOverlord(t, f)).Do(f.Call(t, Draft{Method: "test.ping"})), call.Revoked)
}

func TestSharersAreSavedOnlyWhenTheyChange(t *testing.T) {
	t.Parallel()
	var saved []string
	a := newAgent(t, NewFleet(t), func(o *Options) {
		o.save = func(_ string, b []byte) error { saved = append(saved, string(b)); return nil }
	})
	dc2 := []*fleetpb.OverlordName{{Name: "dc2", Addresses: []string{"a:1"}}, {Name: "dc1"}, {Name: "../x"}}
	a.takeSharers("dc1", dc2)
	a.takeSharers("dc1", dc2)
	a.takeSharers("dc9", dc2)
	a.takeSharers("dc1", nil)
	if want := []string{`{"dc1":[{"name":"dc2","addresses":["a:1"]}]}`, `{}`}; !slices.Equal(saved, want) {
		t.Errorf("saved %q; want %q", saved, want)
	}
}
