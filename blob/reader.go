package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"
)

// Reader reads one file, even during its download: Read waits for bytes that have not arrived. Only one
// goroutine at a time may read or seek. Any goroutine may call Close, which unblocks Read.
type Reader struct {
	s    *Store
	f    *file
	file *os.File
	size int64

	offset int64
	err    error // see Err
	closed chan struct{}
	once   sync.Once
}

// reader opens f. The caller holds mu.
func (s *Store) reader(f *file) (*Reader, error) {
	h, err := s.root.OpenFile(f.name(), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) && f.flight == nil { // removed from outside
		s.drop(f)
	}
	if err != nil {
		return nil, fmt.Errorf("open blob %s: %w", f.digest, err)
	}
	f.readers++
	f.at = time.Now()
	return &Reader{s: s, f: f, file: h, size: f.size, closed: make(chan struct{})}, nil
}

// Size returns the size of the whole file in bytes.
func (r *Reader) Size() int64 { return r.size }

// Err returns the last error of Read other than io.EOF and fs.ErrClosed.
func (r *Reader) Err() error { return r.err }

// Read implements io.Reader. It withholds the last byte until the digest is verified. The error is
// fs.ErrClosed after Close, or the reason why the download stopped.
func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if r.offset >= r.size && r.size > 0 {
		return 0, io.EOF
	}
	n, err := r.wait()
	if err == nil && n > 0 {
		n, err = r.file.ReadAt(p[:min(int64(len(p)), int64(n))], r.offset)
		r.offset += int64(n)
		if n > 0 {
			return n, nil
		}
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // truncated from outside
			r.s.dropDamaged(r.f)
		}
	}
	if err == nil { // the file is whole and empty
		return 0, io.EOF
	}
	if !errors.Is(err, fs.ErrClosed) {
		r.err = err
	}
	return 0, err
}

// ReadAt implements io.ReaderAt. Call it only after Whole has succeeded.
func (r *Reader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.file.ReadAt(p, offset)
	if errors.Is(err, io.EOF) && offset+int64(n) < r.size { // truncated from outside
		r.s.dropDamaged(r.f)
	}
	return n, err
}

// most limits the bytes of one Read.
const most = 1 << 30

// wait blocks until bytes are readable at the offset and returns their count, 0 for an empty file.
func (r *Reader) wait() (int, error) {
	for {
		r.s.mu.Lock()
		there, whole, flying, err, change := r.f.have, r.f.whole, r.f.flight != nil, r.f.err, r.f.change
		r.s.mu.Unlock()
		if !whole && there == r.size {
			there--
		}
		select {
		case <-r.closed:
			return 0, fs.ErrClosed
		default:
		}
		switch {
		case there > r.offset:
			return int(min(there-r.offset, most)), nil
		case whole:
			return 0, nil
		case !flying:
			return 0, err
		}
		select {
		case <-change:
		case <-r.closed:
			return 0, fs.ErrClosed
		}
	}
}

// Seek implements io.Seeker. It never blocks.
func (r *Reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		offset += r.size
	}
	if offset < 0 || whence < io.SeekStart || whence > io.SeekEnd {
		return 0, fmt.Errorf("seek blob %s: %w", r.f.digest, fs.ErrInvalid)
	}
	r.offset = offset
	return offset, nil
}

// Whole waits until the file is complete and verified, or returns the error that prevents that.
func (r *Reader) Whole(ctx context.Context) error {
	for {
		r.s.mu.Lock()
		whole, flying, err, change := r.f.whole, r.f.flight != nil, r.f.err, r.f.change
		r.s.mu.Unlock()
		switch {
		case whole:
			return nil
		case !flying:
			return err
		}
		select {
		case <-change:
		case <-r.closed:
			return fs.ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Close releases the file. It never fails.
func (r *Reader) Close() error {
	r.once.Do(func() {
		close(r.closed)
		r.s.readerClosed(r.f)
		r.file.Close()
	})
	return nil
}

// readerClosed records that a reader has closed.
func (s *Store) readerClosed(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.readers--
	f.at = time.Now()
	if f.readers > 0 {
		return
	}
	if fl := f.flight; fl != nil {
		time.AfterFunc(linger, func() { s.abandon(f, fl) })
	}
	if f.kept && f.at.Sub(f.noted) > touchEvery && s.files[f.key] == f {
		f.noted = f.at
		_ = s.root.Chtimes(f.name(), f.at, f.at) // the time only affects the order of eviction
	}
}

// abandon cancels a download that still has no readers.
func (s *Store) abandon(f *file, fl *download) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.flight == fl && f.readers == 0 {
		fl.cancel(errUnwanted)
	}
}

var errUnwanted = errors.New("the file is no longer being requested")
