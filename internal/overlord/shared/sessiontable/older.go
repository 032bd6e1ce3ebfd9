package sessiontable

import (
	"slices"
	"time"

	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// AllSessionsOf returns every session of the names, the newest of each name first. A name has several while it is
// cloned, and for the moment that it takes to find out whether it is.
func (f *Fleet) AllSessionsOf(names ...string) []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, len(names))
	for _, name := range names {
		out = f.appendSessionsLocked(out, name)
	}
	return out
}

func (f *Fleet) appendSessionsLocked(out []*session.Session, name string) []*session.Session {
	if m := f.known[name]; m != nil && m.Session != nil {
		out = append(out, m.Session)
	}
	return append(out, f.older[name]...)
}

// keepOlderLocked lists a replaced session until it ends. One with another key is no clone's, and is closed at once.
func (f *Fleet) keepOlderLocked(old, newer *session.Session) {
	if old == newer || pki.FingerprintOf(old.PeerCert()) != pki.FingerprintOf(newer.PeerCert()) {
		return
	}

	if f.older == nil {
		f.older = make(map[string][]*session.Session)
	}
	name := old.Peer().Name
	f.older[name] = append(f.older[name], old)
}

func (f *Fleet) dropOlderLocked(s *session.Session) {
	name := s.Peer().Name
	i := slices.Index(f.older[name], s)
	if i < 0 {
		return
	}

	f.version++
	f.older[name] = slices.Delete(f.older[name], i, i+1)
	if len(f.older[name]) == 0 {
		delete(f.older, name)
	}
}

// IsCopyOfWork reports whether a session is that of a clone which came after some work was due, while a twin has been
// connected all along. That twin does the work, and the clone can only have found it on its disk.
func (f *Fleet) IsCopyOfWork(s *session.Session, due time.Time) bool {
	name := s.Peer().Name
	if f.CloneText(name) == "" || !s.Since().After(due) {
		return false
	}
	return slices.ContainsFunc(f.AllSessionsOf(name), func(twin *session.Session) bool {
		return twin.Err() == nil && twin.Since().Before(due)
	})
}
