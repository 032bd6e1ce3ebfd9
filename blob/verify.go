package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
)

// DropIfDamaged reads a whole file again, and removes it unless it still has its digest. The next upload or Fetch then
// replaces it. It does nothing to a file that is missing or still arriving. After an error the file is not verified.
func (s *Store) DropIfDamaged(ctx context.Context, d Digest) error {
	r, err := s.Open(d)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer r.Close()
	s.mu.Lock()
	isArriving := !r.f.whole
	s.mu.Unlock()
	if isArriving {
		return nil
	}

	sum, content := sha256.New(), io.NewSectionReader(r.file, 0, r.size)
	for err == nil {
		if _, err = io.CopyN(sum, content, 4<<20); ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if !errors.Is(err, io.EOF) || Digest(sum.Sum(nil)) != d && !isPack(r.file, r.size, d) {
		s.dropDamaged(r.f)
	}
	return nil
}

// DropIfResized forgets a whole file that something else has removed, shortened or extended. It reads no content.
func (s *Store) DropIfResized(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[s.keyOf(d)]
	if s.closed || f == nil || !f.whole || f.flight != nil {
		return
	}
	if info, err := s.root.Stat(f.name()); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() != f.size {
		s.opt.Log.Warn("removed a damaged file from the cache", "blob", d.String())
		s.drop(f)
	}
}

// dropDamaged removes a file, unless its download is still running or another file has replaced it.
func (s *Store) dropDamaged(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && s.files[f.key] == f && f.flight == nil {
		s.opt.Log.Warn("removed a damaged file from the cache", "blob", f.digest.String())
		s.drop(f)
	}
}
