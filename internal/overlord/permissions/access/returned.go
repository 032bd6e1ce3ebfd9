package access

import (
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// maxAhead limits the agents that are remembered as ahead. Further ones are ahead only while their number is.
const maxAhead = 10_000

// AddReturned enforces the entries of a list that a machine has returned, until the list in force has them.
func (ac *Control) AddReturned(list *pki.RevocationList) {
	for {
		old := ac.returned.Load()
		next := pki.NewRevocations().Add(time.Time{}, ac.Revocations().Missing(old.Add(time.Time{},
			old.Missing(list)...))...)
		if ac.returned.CompareAndSwap(old, next) {
			return
		}
	}
}

// Returned returns the entries from machines that the list in force lacks.
func (ac *Control) Returned() []pki.Revoked { return ac.Revocations().Missing(ac.returned.Load()) }

// NoteListNumber remembers an agent that cannot return its list and says that it has one which this overlord never
// made. The number is its bare word, so it affects only that agent. A sub-overlord makes no lists, and may just lag.
func (ac *Control) NoteListNumber(s *session.Session, theirs uint64) {
	name, r, known := s.Peer().Name, ac.Storage.Restore(), ac.Revocations().Number()
	if _, given := ac.listsGiven.Load(name); r.Held() && !given {
		known = r.List
	}
	if _, is := r.Ahead[name]; is || ac.Parent != nil || theirs <= known || len(r.Ahead) >= maxAhead {
		return
	}
	ac.Log.Error("an agent has a newer revocation list than this overlord, so it is not sent updates", "machine", name,
		"its_number", theirs, "number", known, "next", "dominion recover")
	ac.Storage.ChangeRestore(func(r *store.Restore) {
		if r.Ahead == nil {
			r.Ahead = make(map[string]uint64)
		}
		r.Ahead[name] = theirs
	})
}

// MayGetList reports whether a peer may be sent the list in force. An older agent replaces its own list by any with
// a higher number, and would forget the revocations that ours lacks.
func (ac *Control) MayGetList(name string, hello *fleetpb.Hello) bool {
	if slices.Contains(hello.GetFeatures(), session.FeatureLists) {
		return true
	}
	if _, ahead := ac.Storage.Restore().Ahead[name]; ahead || len(ac.Returned()) > 0 {
		return false
	}
	if ac.Storage.Held() {
		ac.listsGiven.Store(name, true)
	}
	return true
}
