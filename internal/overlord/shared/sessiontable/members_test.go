package sessiontable

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

func wantCount(t *testing.T, f *Fleet, when string, known, up int) {
	t.Helper()
	if k, u := f.Count(); k != known || u != up {
		t.Errorf("%s: %d known and %d connected; want %d and %d", when, k, u, known, up)
	}
}

func TestEnrolledMachinesAreListedInOrder(t *testing.T) {
	t.Parallel()
	var f Fleet
	f.Enrolled("web")
	f.EnrolledSub("mid")
	f.Enrolled("db")
	f.Enrolled("web")
	if !slices.Equal(f.Names(), []string{"db", "mid", "web"}) || !slices.Equal(f.Subs(), []string{"mid"}) {
		t.Errorf("names %q, sub-overlords %q", f.Names(), f.Subs())
	}
}

func TestOnlyTheNewestSessionCounts(t *testing.T) {
	t.Parallel()
	f, now := fleetOf("db", "web"), time.Now()
	first, second := (&agent{name: "web"}).connect(t), (&agent{name: "web"}).connect(t)
	if f.Join(first, now, func() bool { return true }); f.Session("web") != nil {
		t.Error("a refused session has joined")
	}
	if f.Join(first, now, never) != nil || f.Join(second, now, never) != first {
		t.Error("Join does not return the session that it replaces")
	}
	if f.Leave(first, now, "replaced") {
		t.Error("the end of the replaced session counts")
	}
	wantCount(t, f, "with the second session", 2, 1)
	want := []*session.Session{second}
	if !slices.Equal(f.Sessions(), want) || !slices.Equal(f.SessionsOf([]string{"db", "nobody", "web"}), want) {
		t.Errorf("sessions %v; want only the second", f.Sessions())
	}
	if !f.Leave(second, now, "agent stopped") || !strings.HasSuffix(f.WhyAway("web"), "(agent stopped)") {
		t.Errorf("after the end of the second session: %q", f.WhyAway("web"))
	}
	wantCount(t, f, "without a session", 2, 0)
}

func TestForgottenMachineLeavesNothing(t *testing.T) {
	t.Parallel()
	f := fleetOf("db", "web")
	s := join(t, f, "web")
	f.AddTwin("web", "key", "cloned")
	if f.Forget("web") != s || f.Forget("web") != nil {
		t.Error("Forget does not return the session once")
	}
	if f.Leave(s, time.Now(), "revoked") || f.CloneText("web") != "" || !slices.Equal(f.Names(), []string{"db"}) {
		t.Errorf("something is left; the names are %q", f.Names())
	}
	wantCount(t, f, "afterwards", 1, 0)
}

func TestArrivalWakesThoseWhoWait(t *testing.T) {
	t.Parallel()
	f := fleetOf("web")
	arrived := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	early := f.Arrival("web")
	if arrived(early) || f.Arrival("nobody") != nil {
		t.Error("a machine without a session has arrived, or a stranger is awaited")
	}
	if join(t, f, "web"); !arrived(early) || !arrived(f.Arrival("web")) {
		t.Error("a machine with a session has not arrived")
	}
}

func TestJournalKeepsItsBirth(t *testing.T) {
	t.Parallel()
	f, now := fleetOf(), time.Now()
	old := (&agent{name: "old", hello: &fleetpb.Hello{JournalBirthMs: 1234}}).join(t, f)
	f.Join((&agent{name: "fresh"}).connect(t), now, never)
	if s, birth := f.Journal("old"); s != old || birth.UnixMilli() != 1234 {
		t.Errorf("an old journal began at %s", birth)
	}
	if _, birth := f.Journal("fresh"); !birth.Equal(now) {
		t.Errorf("a new journal began at %s; want now", birth)
	}
}

func TestRequestsAreLimitedForEachMachine(t *testing.T) {
	t.Parallel()
	f, now := fleetOf("db", "web"), time.Now()
	allowed := 0
	for range 2 * AskBurst {
		if f.AllowRequest("web", session.Routine, now) {
			allowed++
		}
	}
	if allowed != AskBurst || !f.AllowRequest("db", session.Routine, now) || !f.AllowRequest("web", session.Routine, now.Add(2*AskEvery)) {
		t.Errorf("%d requests at once; want %d, and more for others and later", allowed, AskBurst)
	}
	if f.AllowRequest("nobody", session.Routine, now) {
		t.Error("a machine that is not enrolled may ask")
	}
}

func TestWhyAwayGivesTheBestReason(t *testing.T) {
	t.Parallel()
	f := fleetOf("expired", "valid", "unreached")
	join(t, f, "up")
	f.SetCertEnd("expired", time.Date(2001, 2, 3, 12, 0, 0, 0, time.UTC))
	f.SetCertEnd("valid", time.Now().Add(time.Hour))
	f.SetUnreached("unreached", "connection refused")
	f.SetUnreached("up", "connection refused")
	for name, want := range map[string]string{
		"expired": "its certificate expired on 2001-02-03", "valid": "not connected since the overlord started",
		"unreached": "connection refused", "up": "its connection just ended", "nobody": "it is not enrolled any more",
	} {
		if got := f.WhyAway(name); !strings.HasPrefix(got, want) {
			t.Errorf("WhyAway(%s) = %q; want %q", name, got, want)
		}
	}
}

func TestOnlyMachinesWithAnAddressAreDialled(t *testing.T) {
	t.Parallel()
	f := fleetOf("db", "web")
	must(t, f.SetDial("web", "somewhere"))
	if err := f.SetDial("nobody", "somewhere"); call.CodeOf(err) != call.NotFound {
		t.Errorf("an address for a stranger: %v; want not found", err)
	}
	d := NewDialer(f, nil)
	if got := d.addresses(); !maps.Equal(got, map[string]string{"web": "somewhere"}) {
		t.Errorf("dialled %v; want only web", got)
	}
	// A later address must not inherit the backoff of one that was removed.
	must(t, f.SetDial("web", ""))
	d.next["web"], d.next["db"] = &attempt{due: time.Now().Add(time.Hour)}, &attempt{busy: true}
	if d.start(t.Context(), nil); d.next["web"] != nil || d.next["db"] == nil {
		t.Errorf("attempts %v; want only the one that is under way", d.next)
	}
}

func TestAskReturnsTheAnswerOrTheFailure(t *testing.T) {
	t.Parallel()
	s := join(t, fleetOf(), "web")
	var got string
	if err := s.Ask(t.Context(), "echo", "hello", &got); err != nil || got != "hello" {
		t.Errorf("echo = %q, %v", got, err)
	}
	if err := s.Ask(t.Context(), "fail", "hello", &got); call.CodeOf(err) != call.Denied {
		t.Errorf("a method that fails: %v; want denied", err)
	}
}
