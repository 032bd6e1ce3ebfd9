package blob

import (
	"crypto/sha256"
	"time"
)

// claimLife is how long a file waits for the order of an operator who has uploaded it, or has been told that it is here.
const claimLife = time.Hour

// For returns the section of the store that belongs to an operator. It has only the files that were put into it, so a
// digest opens nothing of another section. All sections share the limits.
func (s *Store) For(operator string) *Store { return &Store{state: s.state, section: operator} }

// keyOf returns the name under which the section keeps a file.
func (s *Store) keyOf(d Digest) Digest {
	if s.section == "" {
		return d
	}
	return sha256.Sum256(append(d[:], s.section...))
}

// Adopt gives the section those of some files that belong to no section. It ignores the ones that it cannot link.
func (s *Store) Adopt(list []Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range list {
		old, key := s.files[d], s.keyOf(d)
		isAdoptable := old != nil && old.kept && s.files[key] == nil
		if !isAdoptable || s.root.Link(old.name(), key.hex()) != nil {
			continue
		}
		s.files[key] = newWholeFile(key, d, old.size, "")
		s.used += old.size
	}
}

// Claim is Has for a client that is about to send an order for the file. DropForgotten then spares the file until that
// order has called Release.
func (s *Store) Claim(d Digest) (size int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[s.keyOf(d)]
	if f == nil || !f.whole {
		return 0, false
	}
	f.claims++
	f.at = time.Now()
	return f.size, true
}

// Release takes back one claim on each of the files of an order that has finished.
func (s *Store) Release(list []Digest) {
	s.changeFiles(list, func(f *file) { f.claims = max(f.claims-1, 0) })
}

// Forget marks files for DropForgotten.
func (s *Store) Forget(list []Digest) {
	s.changeFiles(list, func(f *file) { s.forgotten[f] = true })
}

func (s *Store) changeFiles(list []Digest, change func(*file)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range list {
		if f := s.files[s.keyOf(d)]; f != nil {
			change(f)
		}
	}
}

// DropForgotten removes the files that Forget has marked, in all sections, unless they are in use or claimed.
func (s *Store) DropForgotten() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range s.forgotten {
		isClaimed := f.claims > 0 && time.Since(f.at) < claimLife
		if !s.closed && !s.isNeeded(f) && !isClaimed {
			s.drop(f)
		}
	}
}
