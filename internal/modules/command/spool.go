package command

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/modules/download"
	"dominion/internal/sys/diskfree"
	"dominion/internal/work/printed"
)

const (
	maxSpooled     = 2 * printed.MaxWhole // maxSpooled limits the bytes of all finished outputs.
	checkRoomEvery = 4 << 20              // bytes
	unfinished     = "."                  // The name of an output begins with this while its program runs.
)

var errNoRoom = errors.New("no room for the output")

// Spool is a private directory with the outputs that did not fit into their results. Each is named after its job and
// its SHA-256, so only somebody who has seen the result can ask for it.
type Spool struct {
	dir     string
	getFree func(dir string) (free, total int64, ok bool)
}

// OpenSpool returns the spool in dir, which the first long output creates.
func OpenSpool(dir string) *Spool {
	s := &Spool{dir: dir, getFree: diskfree.Of}
	entries, _ := os.ReadDir(dir) // It usually does not exist.
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			removeAfter(filepath.Join(dir, entry.Name()), min(printed.KeepFor-time.Since(info.ModTime()), printed.KeepFor))
		}
	}
	return s
}

func removeAfter(path string, d time.Duration) {
	time.AfterFunc(d, func() { _ = os.Remove(path) }) // It may have made room for another output.
}

type spoolKey struct{}

// WithSpool returns the context for a call whose long outputs are kept. s may be nil.
func WithSpool(ctx context.Context, s *Spool) context.Context {
	return context.WithValue(ctx, spoolKey{}, s)
}

func (s *Spool) locate(job call.JobID, digest string) string {
	return filepath.Join(s.dir, job.String()+"-"+digest)
}

// ReadPage returns at most size bytes of an output. s may be nil.
func (s *Spool) ReadPage(job call.JobID, digest string, offset int64, size int) ([]byte, error) {
	missing := call.Errorf(call.NotFound, "the machine does not have it; it keeps an output for an hour, if its disk "+
		"has room")
	if s == nil || strings.Trim(digest, "0123456789abcdef") != "" {
		return nil, missing
	}
	f, err := os.Open(s.locate(job, digest))
	if err != nil {
		return nil, missing
	}
	defer f.Close()

	page := make([]byte, size)
	n, err := f.ReadAt(page, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, call.Errorf(call.Failed, "%v", err)
	}
	return page[:n], nil
}

// removeOldest keeps the finished outputs within maxSpooled. Their names sort by the time of their jobs.
func (s *Spool) removeOldest() {
	entries, _ := os.ReadDir(s.dir) // The caller finds out if it cannot be used.
	var sum int64
	for _, entry := range slices.Backward(entries) {
		info, err := entry.Info()
		if err != nil || strings.HasPrefix(entry.Name(), unfinished) {
			continue
		}
		sum += info.Size()
		if sum > maxSpooled {
			_ = os.Remove(filepath.Join(s.dir, entry.Name())) // Its time may be over too.
		}
	}
}

// spoolWriter receives one output. A short one never touches the disk. After a failure it discards everything, and the
// program goes on.
type spoolWriter struct {
	spool     *Spool // spool is nil if the output is not kept.
	next      io.Writer
	pending   []byte
	file      *os.File
	size      int64
	nextCheck int64 // nextCheck is the size at which the room is checked again.
}

// newSpoolWriter returns a writer that also passes the output on to next, which may be nil.
func newSpoolWriter(ctx context.Context, next io.Writer) *spoolWriter {
	s, _ := ctx.Value(spoolKey{}).(*Spool)
	return &spoolWriter{spool: s, next: next}
}

// Write implements io.Writer.
func (w *spoolWriter) Write(p []byte) (int, error) {
	if w.spool != nil {
		w.pending = append(w.pending, p...)
		if len(w.pending) > keepStdout && w.flush() != nil {
			w.discard()
		}
	}
	if w.next == nil {
		return len(p), nil
	}
	return w.next.Write(p)
}

func (w *spoolWriter) flush() (err error) {
	if w.file == nil {
		if err := os.MkdirAll(w.spool.dir, 0o700); err != nil {
			return err
		}
		w.spool.removeOldest()
		if w.file, err = os.CreateTemp(w.spool.dir, unfinished); err != nil {
			return err
		}
	}

	w.size += int64(len(w.pending))
	if w.size > printed.MaxWhole {
		return errNoRoom
	}
	if w.size >= w.nextCheck { // An output takes at most half of what the reserve leaves.
		w.nextCheck = w.size + checkRoomEvery
		if free, _, ok := w.spool.getFree(w.spool.dir); ok && free-download.Reserve < w.nextCheck {
			return errNoRoom
		}
	}
	_, err = w.file.Write(w.pending)
	w.pending = w.pending[:0]
	return err
}

func (w *spoolWriter) discard() {
	if w.file != nil {
		_ = w.file.Close()
		_ = os.Remove(w.file.Name()) // Otherwise the next start of the agent removes it.
	}
	*w = spoolWriter{next: w.next}
}

// keep gives a finished output its name. digest is empty if the result has all of it.
func (w *spoolWriter) keep(job call.JobID, digest string) {
	if w.spool == nil || digest == "" || w.flush() != nil {
		return
	}
	path := w.spool.locate(job, digest)
	if os.Rename(w.file.Name(), path) == nil {
		removeAfter(path, printed.KeepFor)
	}
}
