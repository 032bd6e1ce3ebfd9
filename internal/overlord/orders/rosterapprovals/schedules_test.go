package rosterapprovals

import (
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

func TestApprovalOfAScheduleIsVoidAfterARejectionARemovalOrARestore(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		v := rt.First(s.Keys.Pin(), guardedLine, "ann")
		s.Access.Roster.Store(v)
		statement := roster.Statement{Kind: roster.Schedule, Fleet: v.Fleet, Serial: v.Serial, Author: "ann"}
		approved, now, never := rt.Vouch(statement, "ann", "bob"), time.Now(), time.Time{}
		earlier, later := now.Add(-time.Second), now.Add(time.Second)

		s.must(s.AdmitSchedule(approved, now, earlier))
		s.wantError("after a removal", s.AdmitSchedule(approved, now, later), call.Denied, "was removed")

		s.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = later })
		s.wantError("after a restore", s.AdmitSchedule(approved, now, never), call.Denied, "was restored")
		s.must(s.AdmitSchedule(approved, later, never))
		s.must(s.AdmitSchedule(rt.Vouch(statement, "ann"), now, later)) // It has no approval that could be kept.

		s.Access.EndedRequests.Store(approved.ID(), "rejected by bob")
		s.wantError("after a rejection", s.AdmitSchedule(approved, later, never), call.Denied, "rejected by bob")
		s.Access.EndedRequests.Clear()

		s.requests.created.Store(approved.ID(), now.UnixMilli())
		s.wantError("with a false time of signing", s.AdmitSchedule(approved, later, never), call.Denied, "was restored")
	})
}
