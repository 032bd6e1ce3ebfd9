package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"log/slog"
	"os"
	"time"

	"dominion/call"
	"dominion/internal/sys/retry"
)

// Backoff between retries of a source.
const (
	firstWait = 50 * time.Millisecond
	mostWait  = 2 * time.Second
)

// piece is the buffer size for reading, hashing and writing.
const piece = 128 << 10

// download is a download in progress.
type download struct {
	s      *Store
	f      *file
	size   int64
	from   From
	cancel context.CancelCauseFunc

	// Owned by the download's goroutine.
	file     *os.File
	have     int64
	sum      hash.Hash
	measured time.Time // measured is the time of the last look at the disk.
}

// startDownload starts to download a file. The caller holds mu.
func (s *Store) startDownload(ctx context.Context, f *file, size int64, from From) error {
	if size > s.opt.Max {
		return call.Errorf(call.Busy, "a file of %d bytes is larger than the whole file cache (%d bytes)",
			size, s.opt.Max)
	}
	if f.have > size { // the partial file is too long to belong to this digest
		s.used -= f.have
		f.have = 0
	}
	if err := s.makeRoom(size-f.have, f, ""); err != nil {
		return err
	}
	h, err := s.root.OpenFile(f.name(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("save file %s in the cache: %w", f.digest, err)
	}
	s.used += size - f.have
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	fl := &download{s: s, f: f, size: size, from: from, cancel: cancel, file: h, have: f.have, sum: sha256.New()}
	f.size, f.flight, f.err = size, fl, nil
	s.files[f.key] = f
	s.flights.Go(func() {
		defer cancel(nil)
		fl.end(ctx, fl.run(ctx))
	})
	return nil
}

var errBytes = errors.New("the received bytes do not match the digest")

// run downloads the file, checks its digest and makes it durable.
func (fl *download) run(ctx context.Context) error {
	defer fl.file.Close()
	if err := fl.file.Truncate(fl.have); err != nil {
		return err
	}
	buf := make([]byte, piece)
	if n, err := io.CopyBuffer(fl.sum, io.NewSectionReader(fl.file, 0, fl.have), buf); err != nil || n != fl.have {
		return fmt.Errorf("read the %d bytes already downloaded: got only %d: %w", fl.have, n, err)
	}
	if err := fl.fill(ctx, buf); err != nil {
		return err
	}
	if d := Digest(fl.sum.Sum(nil)); d != fl.f.digest && !isPack(fl.file, fl.size, fl.f.digest) {
		return call.Errorf(call.Failed, "%v: got %s, expected %s", errBytes, d, fl.f.digest)
	}
	fl.arrived(fl.have, true)
	// Readers need not wait for the fsync.
	if err := fl.file.Sync(); err != nil {
		return err
	}
	fl.s.mu.Lock()
	defer fl.s.mu.Unlock()
	if err := fl.s.root.Rename(fl.f.name(), fl.f.key.hex()); err != nil {
		return err
	}
	fl.f.kept = true
	return nil
}

// fill retries the source until all bytes have arrived.
func (fl *download) fill(ctx context.Context, buf []byte) error {
	backoff, last := retry.Backoff{First: firstWait, Most: mostWait}, time.Now()
	for fl.have < fl.size {
		before := fl.have
		err := fl.fetchOnce(ctx, buf)
		if w, ok := errors.AsType[*writeError](err); ok {
			return w.error
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case fl.have > before:
			backoff.Reset()
			last = time.Now()
		case Lasting(err):
			return err
		case time.Since(last) > fl.s.opt.Patience:
			return fmt.Errorf("no data received for %s: %w", fl.s.opt.Patience, err)
		}
		if fl.have == fl.size {
			break
		}
		fl.s.opt.Log.Debug("file download interrupted; retrying", "blob", fl.f.digest.String(), "have",
			fl.have, "size", fl.size, "error", err)
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Lasting reports whether a source's error is permanent, so that a retry is pointless.
func Lasting(err error) bool {
	switch call.CodeOf(err) {
	case call.NotFound, call.Denied, call.Invalid, call.Conflict, call.Failed, call.Revoked:
		return true
	}
	return false
}

// writeError is an error of the local disk, not of the source.
type writeError struct{ error }

// fetchOnce makes one request to the source and writes the response to the file.
func (fl *download) fetchOnce(ctx context.Context, buf []byte) error {
	src, err := fl.from(ctx, fl.have)
	if err != nil {
		return err
	}
	defer src.Close()
	defer context.AfterFunc(ctx, func() { src.Close() })()
	late := time.AfterFunc(fl.s.opt.Patience, func() { src.Close() }) // a stalled source would block forever
	defer late.Stop()
	for fl.have < fl.size {
		late.Reset(fl.s.opt.Patience)
		n, err := src.Read(buf[:min(int64(len(buf)), fl.size-fl.have)])
		late.Stop() // a slow disk does not count against the source
		if n > 0 {
			// The disk may have filled up since startDownload, which has checked the size of the whole store.
			if fl.s.opt.Disk != nil && time.Since(fl.measured) > measureEvery {
				fl.measured = time.Now()
				if fl.s.spare(fl.have) < int64(n) {
					return &writeError{noRoom("stopped the download to avoid filling the disk")}
				}
			}
			if err := WriteSparse(fl.file, buf[:n], fl.have); err != nil {
				return &writeError{fmt.Errorf("save file %s in the cache: %w", fl.f.digest, err)}
			}
			fl.sum.Write(buf[:n])
			fl.have += int64(n)
			fl.arrived(fl.have, false)
		}
		if errors.Is(err, io.EOF) && fl.have < fl.size {
			return fmt.Errorf("the download stopped after %d of %d bytes", fl.have, fl.size)
		}
		if err != nil && fl.have < fl.size {
			return err
		}
	}
	return nil
}

// arrived makes the downloaded bytes available to readers.
func (fl *download) arrived(have int64, whole bool) {
	fl.s.mu.Lock()
	defer fl.s.mu.Unlock()
	fl.f.have = have
	if whole {
		fl.f.whole = true
	}
	fl.f.wakeReaders()
}

// end records the outcome and wakes the readers.
func (fl *download) end(ctx context.Context, err error) {
	s, f := fl.s, fl.f
	s.mu.Lock()
	defer s.mu.Unlock()
	f.flight = nil
	s.used -= fl.size - f.have
	if err != nil {
		useless := f.have == fl.size // all bytes arrived, but they are wrong or could not be stored
		f.whole, f.err = false, err
		level := slog.LevelWarn
		if useless {
			level = slog.LevelError
		}
		s.opt.Log.Log(ctx, level, "cannot download a file into the cache", "blob", f.digest.String(), "have",
			f.have, "size", fl.size, "error", err)
		if useless || f.have == 0 || errors.Is(err, ErrNoRoom) {
			s.drop(f)
		}
	}
	f.at = time.Now()
	f.wakeReaders()
}
