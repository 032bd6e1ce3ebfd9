package blob

import (
	"errors"
	"fmt"
	"os"
	"time"

	"dominion/call"
)

// Disk is the file system under a Store.
type Disk interface {
	// Spare returns how many more bytes may be written. It is negative if the disk is too full.
	Spare() int64
}

// earlyWriter is a Disk that starts to write an upload while it grows from one size to another. That shortens the sync
// at its end.
type earlyWriter interface {
	WriteBehind(upload *os.File, from, to int64)
}

// sizeAwareDisk is a Disk whose answer depends on how many bytes the store has already.
type sizeAwareDisk interface {
	SpareFor(used int64) int64
}

// spare returns how many more bytes the disk takes from a store that has used bytes.
func (s *Store) spare(used int64) int64 {
	if disk, ok := s.opt.Disk.(sizeAwareDisk); ok {
		return disk.SpareFor(used)
	}
	return s.opt.Disk.Spare()
}

// measureEvery is the time for which the answer of a disk with plenty of room is used.
const measureEvery = 100 * time.Millisecond

// findCapacity returns how many bytes the disk lets a store have that is about to grow by more. The caller holds mu.
func (s *Store) findCapacity(more int64) int64 {
	if s.opt.Disk == nil {
		return s.opt.Max
	}
	const plenty = 1 << 30
	if time.Since(s.measured) > measureEvery || s.capacity-s.used-more < plenty {
		s.capacity, s.measured = max(s.used+s.spare(s.used), 0), time.Now()
	}
	return s.capacity
}

// ErrNoRoom means that a limit is reached and nothing more can be evicted. An error that wraps it also
// wraps a *call.Error with code Busy.
var ErrNoRoom = errors.New("not enough space in the file cache")

func noRoom(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrNoRoom, call.Errorf(call.Busy, format, args...))
}

// count adds n bytes to the total and to the owner's usage. The caller holds mu.
func (s *Store) count(owner string, n int64) {
	s.used += n
	if owner != "" {
		s.owned[owner] += n
	}
}

// makeRoom frees space for more bytes by evicting the least recently used files, except keep. An owner may use
// three quarters of the space; beyond that, it evicts only its own files. The caller holds mu.
func (s *Store) makeRoom(more int64, keep *file, owner string) error {
	s.oldUploads(uploadLife)
	most, bound := s.opt.Max, ""
	if disk := s.findCapacity(more); more > 0 && disk < most {
		most, bound = disk, "; the limit is reduced to avoid filling the disk"
	}
	if more > most {
		return noRoom("not enough space for %d more bytes: the file cache is limited to %d bytes%s", more, most, bound)
	}
	for share := most / 4 * 3; owner != "" && s.owned[owner]+more > share; {
		if !s.evict(keep, owner) {
			return noRoom("not enough space for %d more bytes: %s already uses %d bytes, and the limit for each "+
				"operator is %d%s", more, owner, s.owned[owner], share, bound)
		}
	}
	for s.used+more > most {
		if !s.evict(keep, "") {
			s.opt.Log.Warn("the file cache is full", "actor", owner, "bytes", more, "used", s.used, "max", most)
			return noRoom("not enough space for %d more bytes: %d of the file cache's %d bytes are in use%s",
				more, s.used, most, bound)
		}
	}
	return nil
}

// CanHold reports whether an upload of this size would find room now, within one owner's share.
func (s *Store) CanHold(size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	most := min(s.opt.Max, s.findCapacity(size))
	for _, f := range s.files {
		if s.isNeeded(f) {
			most -= f.have
		}
	}
	return size <= most/4*3
}

// evict removes the owner's oldest unneeded file (anybody's, if owner is empty), or else the idle uploads.
// It reports whether it removed anything. The caller holds mu.
func (s *Store) evict(keep *file, owner string) bool {
	var oldest *file
	for _, f := range s.files {
		needed := f == keep || s.isNeeded(f)
		if !needed && (owner == "" || f.owner == owner) && (oldest == nil || f.at.Before(oldest.at)) {
			oldest = f
		}
	}
	if oldest == nil {
		return s.oldUploads(uploadIdle)
	}
	s.opt.Log.Info("removed a cached file to free space", "actor", oldest.owner, "blob",
		oldest.digest.String(), "bytes", oldest.have, "used_last", oldest.at)
	s.drop(oldest)
	return true
}

// DropUnused removes the files that are neither pinned nor being read, and were last used before a time. It returns
// their number.
func (s *Store) DropUnused(before time.Time) (files int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		if !s.closed && !s.isNeeded(f) && f.at.Before(before) {
			s.drop(f)
			files++
		}
	}
	return files
}

// isNeeded reports whether a file must stay. The caller holds mu.
func (s *Store) isNeeded(f *file) bool {
	return f.readers > 0 || f.flight != nil || s.pins[f.key] > 0
}

// mayBegin reports whether an owner may begin another upload. The caller holds mu.
func (s *Store) mayBegin(owner string) bool {
	his := 0
	for _, u := range s.uploads {
		if owner != "" && u.owner == owner {
			his++
		}
	}
	return len(s.uploads) < maxUploads && his < maxUploads/4
}
