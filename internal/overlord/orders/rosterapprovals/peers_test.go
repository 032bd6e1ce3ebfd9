package rosterapprovals

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestMachineGetsOnlyTheVersionsThatItLacks(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first := s.begin(openLine)
		s.change("exempt", "old1")
		second := s.newest()
		machines := []struct {
			name  string
			state roster.State
			want  []uint64
			sent  <-chan uint64
		}{
			{name: "behind", state: stateOf(first), want: []uint64{2, 3}},
			{name: "current", state: stateOf(second), want: []uint64{3}},
			{name: "damaged", state: roster.State{Digest: second.Digest, Problem: "damaged"}, want: []uint64{2, 3}},
			{name: "unprotected"},
		}
		for i, m := range machines {
			machines[i].sent = s.join(m.name, m.state)
		}

		s.change("exempt", "old2")
		synctest.Wait()
		for _, m := range machines {
			var got []uint64
			for len(m.sent) > 0 {
				got = append(got, <-m.sent)
			}
			if !slices.Equal(got, m.want) {
				t.Errorf("%s gets the versions %v; want %v", m.name, got, m.want)
			}
		}
	})
}

func TestMachineWithAnotherVersionRaisesTheAlarm(t *testing.T) {
	onSite(t, func(_ *testing.T, s *site) {
		s.begin(openLine)
		s.join("db1", stateOf(rt.First(s.Keys.Pin(), guardedLine)))
		s.pass(time.Second)
		s.wantEvent("with a fork", alarmEvent+"fork", "db1 has")
	})
}

func TestBusyMachineGetsTheVersionAgain(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first := s.begin(openLine)
		s.change("exempt", "old1")
		var calls atomic.Int32
		near, _ := sessiontest.Link(t, "minion/db1", nil, func(far *session.Session, id uint64, c *fleetpb.Call) {
			r := &fleetpb.Result{Output: stateOf(rt.Must(roster.Open(c.Args))).Encode()}
			if calls.Add(1) == 1 {
				r = &fleetpb.Result{Code: uint32(call.Busy)}
			}
			_ = far.Reply(id, r)
		})
		s.Learn(near, stateOf(first).Encode())

		for range 2 {
			s.pass(time.Second)
			synctest.Wait()
			if serial := s.listPeers()["db1"].state.Load().Serial; serial != 2 || calls.Load() != 2 {
				t.Errorf("the machine has version %d after %d calls; want 2 and 2", serial, calls.Load())
			}
		}
	})
}
