package agent

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/wire/session"
)

func TestChangedOfferIsRepeatedOnlyToABusyOverlord(t *testing.T) {
	t.Parallel()
	busy := call.Errorf(call.Busy, "later")
	for _, tt := range []struct {
		name         string
		answers      []any
		calls, warns int
	}{
		{"taken", []any{"{}"}, 1, 0},
		{"busy once", []any{busy, "{}"}, 2, 0},
		{"refused", []any{ErrFault}, 1, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := NewFleet(t)
				a, log := loggedAgent(t, f, nil)
				o := NewOverlord(t, f)
				desk := NewDesk(o, session.MethodOffer, tt.answers...)
				if digest := Piped(t, a, o).Session.PeerHello().Offer; digest != nil {
					t.Errorf("HELLO has the digest %x without an offer", digest)
				}
				synctest.Wait()
				a.SetOffer([]byte("{}"))
				began := time.Now()
				a.TellOffer(t.Context())
				if n := len(desk.Calls()); n != tt.calls || (time.Since(began) > 0) != (n > 1) ||
					time.Since(began) > time.Second {
					t.Errorf("%d calls in %s; want %d with pauses", n, time.Since(began), tt.calls)
				}
				log.Want(t, "cannot report the custom modules", tt.warns)
			})
		})
	}
}

func TestReportOutlastsAnOverlordThatStaysBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, until := NewFleet(t), time.Now().Add(10*time.Minute)
		a := newAgent(t, f, func(o *Options) { o.Overlords = []string{"dc1", "dc2"} })
		busy, other, taken := NewOverlord(t, f), OtherOverlord(t, f, "dc2"), make(chan string, 8)
		busy.Serve = func(_ string, args []byte) ([]byte, error) {
			if time.Now().Before(until) {
				return nil, call.Errorf(call.Busy, "later")
			}
			taken <- string(args)
			return nil, nil
		}
		desk := NewDesk(other, session.MethodOffer, "{}")
		Piped(t, a, busy)
		Piped(t, a, other)

		for i, offer := range []string{"older", "newer"} {
			a.SetOffer([]byte(offer))
			a.Send(a.reports.offer)
			Pass(time.Millisecond)
			if len(desk.Calls()) != i+1 {
				t.Fatalf("the other overlord waits for the %s offer", offer)
			}
		}
		Pass(time.Until(until) + 4*time.Second)
		if len(taken) != 1 || <-taken != desk.Calls()[1] {
			t.Error("want the newer offer once, within 4 s")
		}
	})
}

func TestUnansweredRefusalIsToldAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		o := NewOverlord(t, NewFleet(t))
		o.Hello = func(_, h *fleetpb.Hello) { h.LogHead = nil }
		o.Serve = func(string, []byte) ([]byte, error) {
			if calls.Add(1) == 1 {
				<-t.Context().Done()
			}
			return nil, nil
		}
		a := newAgent(t, o.Fleet, nil)
		Piped(t, a, o)

		Pass(answerTime + firstRetry)
		isRunning := slices.ContainsFunc(a.FindLink("dc1").senders, func(s *sender) bool { return s.isRunning })
		if calls.Load() != 2 || isRunning {
			t.Errorf("%d calls, and a goroutine is left: %t; want 2 and none", calls.Load(), isRunning)
		}
	})
}
