package rosterapprovals

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"dominion/api/fleetpb"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestOriginalOfACloneGetsNewVersions(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first := s.begin(openLine)
		var calls atomic.Int32
		for range 2 {
			near, _ := sessiontest.Link(t, "minion/db1", nil, func(*session.Session, uint64, *fleetpb.Call) {
				calls.Add(1)
			})
			s.Learn(near, stateOf(first).Encode())
		}

		s.change("exempt", "old1")
		synctest.Wait()
		if calls.Load() != 2 {
			t.Errorf("%d sessions have got the version; want 2", calls.Load())
		}
	})
}
