package blob

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"dominion/call"
)

// DefaultMax is the default of Options.Max.
const DefaultMax = 20 << 30

const (
	defaultPatience = time.Minute
	linger          = 5 * time.Second // how long a download continues without readers
	touchEvery      = time.Minute     // between updates of a file's mtime, which records its last use
)

// Options configure a Store. The zero value works.
type Options struct {
	// Max limits the stored bytes; 0: DefaultMax. The least recently used files are evicted first, but
	// never while they are being read or fetched.
	Max int64
	// Disk also limits the stored bytes. It may be nil.
	Disk Disk
	// Patience is how long a source may send nothing before the download fails; 0: a minute.
	Patience time.Duration
	Log      *slog.Logger // nil: silent
}

// From requests a file's bytes from a source, starting at offset. The Store reads the result in one
// goroutine, and may close it from another to interrupt the read. The Store retries after an early end,
// and after any error for which Lasting is false.
type From func(ctx context.Context, offset int64) (io.ReadCloser, error)

// Store is a directory of files, which nothing else may write to. It is safe for concurrent use.
type Store struct {
	*state
	section string // See For. It is empty in the result of Open.
}

// state is what all sections share.
type state struct {
	opt     Options
	root    *os.Root
	flights sync.WaitGroup

	mu      sync.Mutex       // guards the fields below and every file
	files   map[Digest]*file // by key, as are pins
	uploads map[UploadID]*upload
	pins    map[Digest]int
	used    int64            // bytes of all files, including those reserved for downloads
	owned   map[string]int64 // bytes of files and uploads sent to this process, by owner
	closed  bool

	forgotten map[*file]bool // forgotten has the files that go as soon as nothing needs them.

	capacity int64 // capacity is the last result of findCapacity.
	measured time.Time
}

// file is the state of one blob. Store.mu guards it.
type file struct {
	key    Digest // see keyOf
	digest Digest // of a file of an earlier process: the key, until Fetch knows better
	claims int    // see Claim
	owner  string // the uploader; empty: it counts against no share
	size   int64  // -1: an earlier process began to fetch it
	have   int64  // bytes on the disk
	whole  bool   // the bytes match the digest
	kept   bool   // the file has its final name
	at     time.Time
	noted  time.Time // the value of at that was last written to disk

	readers int
	flight  *download     // nil: no download is running
	err     error         // why the download stopped
	change  chan struct{} // closed and replaced to wake readers when a field above changes
}

const partSuffix = ".part"

func newWholeFile(key, d Digest, size int64, owner string) *file {
	now := time.Now()
	return &file{
		key: key, digest: d, owner: owner, size: size, have: size, whole: true, kept: true, at: now, noted: now,
		change: make(chan struct{}),
	}
}

func (f *file) name() string {
	if f.kept {
		return f.key.hex()
	}
	return f.key.hex() + partSuffix
}

// wakeReaders wakes the waiting readers. The caller holds mu.
func (f *file) wakeReaders() {
	close(f.change)
	f.change = make(chan struct{})
}

// Open opens the Store in dir, which it creates with mode 0700 if missing. The caller closes it.
func Open(dir string, opt Options) (*Store, error) {
	if opt.Max == 0 {
		opt.Max = DefaultMax
	}
	if opt.Patience == 0 {
		opt.Patience = defaultPatience
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the file cache directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("open the file cache directory: %w", err)
	}
	s := &Store{state: &state{
		opt: opt, root: root, files: make(map[Digest]*file), uploads: make(map[UploadID]*upload),
		pins: make(map[Digest]int), owned: make(map[string]int64), forgotten: make(map[*file]bool),
	}}
	if err := s.load(); err != nil {
		root.Close()
		return nil, fmt.Errorf("read the file cache directory: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.makeRoom(0, nil, "") // room logs an excess that it cannot evict
	return s, nil
}

// load indexes the files of an earlier process.
func (s *Store) load() error {
	list, err := fs.ReadDir(s.root.FS(), ".")
	if err != nil {
		return err
	}
	for _, e := range list {
		if s.loadUpload(e) {
			continue
		}
		digits, part := strings.CutSuffix(e.Name(), partSuffix)
		d, err := ParseDigest(digestPrefix + digits)
		if err != nil || !e.Type().IsRegular() {
			s.opt.Log.Warn("ignoring an unexpected file in the file cache", "name", e.Name())
			continue
		}
		st, err := e.Info()
		if err != nil {
			return err
		}
		f := &file{key: d, digest: d, size: st.Size(), have: st.Size(), whole: !part, kept: !part, at: st.ModTime(), noted: st.ModTime(), change: make(chan struct{})}
		if part {
			f.size = -1
			if s.files[d] != nil { // the whole file exists too, and its name sorts first
				s.remove(f)
				continue
			}
		}
		s.files[d] = f
		s.used += f.have
	}
	return nil
}

// loadUpload registers e if it is an upload, and reports whether it did.
func (s *Store) loadUpload(e fs.DirEntry) bool {
	digits, ok := strings.CutSuffix(e.Name(), uploadSuffix)
	b, err := hex.DecodeString(digits)
	if !ok || err != nil || len(b) != len(UploadID{}) || UploadID(b).name() != e.Name() || !e.Type().IsRegular() {
		return false
	}
	id := UploadID(b)
	st, err := e.Info()
	if err != nil {
		return false
	}
	s.uploads[id] = &upload{have: st.Size(), at: st.ModTime()}
	s.used += st.Size()
	return true
}

// Close cancels the downloads and waits for them. Callers still have to close their Readers.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	for _, f := range s.files {
		if f.flight != nil {
			f.flight.cancel(errClosed)
		}
	}
	s.mu.Unlock()
	s.flights.Wait()
	return s.root.Close()
}

var errClosed = call.Errorf(call.Unavailable, "the file cache is closed")

// Open returns a reader of a file that is here or being fetched; the error wraps
// fs.ErrNotExist if it is neither. The caller closes the reader.
func (s *Store) Open(d Digest) (*Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[s.keyOf(d)]
	switch {
	case s.closed:
		return nil, errClosed
	case f == nil || !f.whole && f.flight == nil:
		return nil, fmt.Errorf("open blob %s: %w", d, fs.ErrNotExist)
	}
	return s.reader(f)
}

// Fetch returns a reader of a file, and starts a download unless the file is here or being fetched. It
// does not wait for the source. ctx only passes its values to from: the download continues while the file
// has readers, and a few seconds longer. The caller closes the reader. The error has code Busy if there is
// no room, and Conflict if the file is here with another size.
func (s *Store) Fetch(ctx context.Context, d Digest, size int64, from From) (*Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errClosed
	}
	f := s.files[s.keyOf(d)]
	switch {
	case size < 0:
		return nil, call.Errorf(call.Invalid, "the file size %d is negative", size)
	case f == nil:
		f = &file{key: s.keyOf(d), size: -1, at: time.Now(), change: make(chan struct{})}
	case f.size >= 0 && f.size != size:
		return nil, call.Errorf(call.Conflict, "cached file %s has %d bytes, expected %d", d, f.size, size)
	}
	if !f.whole && f.flight == nil {
		f.digest = d
		if err := s.startDownload(ctx, f, size, from); err != nil {
			return nil, err
		}
	}
	r, err := s.reader(f)
	if err != nil && f.readers == 0 && f.flight != nil { // no reader's Close would ever cancel it
		f.flight.cancel(err)
	}
	return r, err
}

// drop removes a file from the index and the disk. The caller holds mu.
func (s *Store) drop(f *file) {
	if s.files[f.key] == f {
		delete(s.files, f.key)
	}
	delete(s.forgotten, f)
	s.count(f.owner, -f.have)
	s.remove(f)
}

func (s *Store) remove(f *file) {
	if err := s.root.Remove(f.name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.opt.Log.Error("cannot remove a cached file", "blob", f.digest.String(), "error", err)
	}
}

// Used returns the number of stored bytes and files.
func (s *Store) Used() (bytes int64, files int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, len(s.files)
}
