package download

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dominion/blob"
	"dominion/internal/sys/await"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/place"
)

const (
	// Reserve is the space that downloads leave free, for the journal and for everything else on that disk.
	Reserve = 256 << 20
	// checkEvery is the number of bytes after which a growing part checks the reserve again.
	checkEvery = 16 << 20
	// keepFor is how long a part waits for a copy that resumes it.
	keepFor = 24 * time.Hour

	// A copy waits for another one that has its part, because one that the overlord has abandoned ends soon.
	claimPatience = time.Minute
	claimEvery    = 50 * time.Millisecond
)

// Stage is a folder in the agent's state directory, with the received parts of large files. Only one process uses it.
type Stage struct {
	dir     string
	getFree func(dir string) (free, total int64, ok bool)
	link    func(unnamed *os.File, dir int, name string) error
	claimed sync.Map // claimed is the set of the paths that are in use.
}

// NewStage returns the stage in dir. The first part creates that folder.
func NewStage(dir string) *Stage {
	return &Stage{dir: dir, getFree: diskfree.Of, link: linux.LinkUnnamed}
}

type stageKey struct{}

// WithStage returns the context for a call whose downloads can be resumed. s may be nil.
func WithStage(ctx context.Context, s *Stage) context.Context {
	return context.WithValue(ctx, stageKey{}, s)
}

func stageOf(ctx context.Context) *Stage {
	s, _ := ctx.Value(stageKey{}).(*Stage)
	return s
}

// Run removes abandoned parts until ctx ends.
func (s *Stage) Run(ctx context.Context) {
	for {
		s.removeOlderThan(time.Now().Add(-keepFor))
		if await.Sleep(ctx, keepFor/4) != nil {
			return
		}
	}
}

// removeOlderThan ignores errors, because it is tried again.
func (s *Stage) removeOlderThan(limit time.Time) {
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		path := filepath.Join(s.dir, entry.Name())
		if info, err := entry.Info(); err == nil && info.ModTime().Before(limit) && s.claim(path) {
			_ = os.Remove(path)
			s.claimed.Delete(path)
		}
	}
}

func (s *Stage) claim(path string) bool {
	_, isTaken := s.claimed.LoadOrStore(path, nil)
	return !isTaken
}

// hasRoom reports whether n more bytes leave the reserve free.
func (s *Stage) hasRoom(n int64) bool {
	free, _, ok := s.getFree(s.dir)
	return ok && free-Reserve >= n
}

// part is the beginning of a file, and is not verified. It is not synced either: wrong bytes are fetched again.
type part struct {
	stage   *Stage
	file    *os.File // file is nil after close.
	sparse  bool
	size    int64
	checked int64 // checked is the size at the last check of the reserve.
}

// openPart creates or resumes the part of a file. It returns nil if the copy must do without one.
func (s *Stage) openPart(ctx context.Context, destination string, e *blob.Entry) *part {
	if s == nil || os.MkdirAll(s.dir, 0o700) != nil {
		return nil
	}
	folder := sha256.Sum256([]byte(destination)) // Copies to different folders do not wait for each other.
	path := filepath.Join(s.dir, fmt.Sprintf("%x-%x.part", e.Digest[:], folder[:8]))
	for began := time.Now(); !s.claim(path); {
		if time.Since(began) > claimPatience || await.Sleep(ctx, claimEvery) != nil {
			return nil
		}
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		s.claimed.Delete(path)
		return nil
	}

	p := &part{stage: s, file: file, sparse: e.Sparse}
	// After a crash, a part may still be another name of a file at its destination.
	if info, err := file.Stat(); err == nil && info.Size() <= e.Size && place.Links(info) == 1 {
		p.size, p.checked = info.Size(), info.Size()
		need := 2*e.Size - p.size // The destination may be on the same disk.
		if e.Sparse {
			need = 0 // Its need shows while it grows.
		}
		if s.hasRoom(need) {
			return p
		}
	}
	p.close(false)
	return nil
}

// replaceWith gives the name of an empty part to a file without a name, so that each byte is written once. It reports
// whether that was possible, which needs both on one mount. p may be nil.
func (p *part) replaceWith(unnamed *os.File) bool {
	if p == nil || p.size > 0 {
		return false
	}
	link := p.file.Name() + ".new"
	defer func() { _ = os.Remove(link) }() // After the rename there is none.
	return p.stage.link(unnamed, unix.AT_FDCWD, link) == nil && os.Rename(link, p.file.Name()) == nil
}

func (p *part) append(b []byte) error {
	if p.size-p.checked >= checkEvery {
		p.checked = p.size
		if !p.stage.hasRoom(0) {
			return errors.New("the state directory is nearly full")
		}
	}
	err := WriteAt(p.file, b, p.size, p.sparse)
	p.size += int64(len(b))
	return err
}

// close removes the part, unless keep is true, it has bytes, and the reserve is free. It does nothing to a nil or
// closed part.
func (p *part) close(keep bool) {
	if p == nil || p.file == nil {
		return
	}
	info, err := os.Stat(p.file.Name())
	hasBytes := err == nil && info.Size() > 0
	if !keep || !hasBytes || !p.stage.hasRoom(0) {
		_ = os.Remove(p.file.Name()) // Run removes what stays.
	}
	p.file.Close()
	p.stage.claimed.Delete(p.file.Name())
	p.file = nil
}
