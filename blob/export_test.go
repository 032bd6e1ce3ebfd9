package blob

// Kept reports whether a file is whole and its fetch has ended. The file has its name a moment earlier.
func (s *Store) Kept(d Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[d]
	return f != nil && f.whole && f.flight == nil
}
