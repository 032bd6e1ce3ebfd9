package backupstatus

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/diskfree"
)

// Margin returns the bytes that a backup leaves free on a disk of that size. The store goes on growing meanwhile, and
// may be on the same disk.
func Margin(total int64) int64 { return min(total/20, 1<<30) }

// RoomPart warns while the disks still have room for the next two backups.
func RoomPart(co *core.Core) core.Part {
	w := &roomWatch{Core: co}
	return core.Part{
		Tasks:   []*core.Task{core.Every(time.Minute, "check the disk space for backups", w.measure)},
		Notices: w.listNotices,
	}
}

type roomWatch struct {
	*core.Core
	needs atomic.Pointer[backupNeeds]
}

// backupNeeds is what the next two backups take of each disk, with a store of so many bytes.
type backupNeeds struct {
	store int64
	disks []diskNeed
}

// listNotices measures the free space itself, so that a warning ends with its cause.
func (w *roomWatch) listNotices() (warnings []*apipb.Notice) {
	needs := w.needs.Load()
	if needs == nil {
		return nil
	}
	for _, need := range needs.disks {
		free, total, ok := diskfree.Of(need.dir)
		if ok && need.isAtRisk(free, total) {
			warnings = append(warnings, need.warn(free, total, needs.store))
		}
	}
	return warnings
}

func (w *roomWatch) measure(ctx context.Context) error {
	size, err := w.Storage.DB.Size(ctx)
	if err != nil {
		return err
	}
	h, _ := ReadHistory(w.Dir) // Notices reports the damage.
	var lastArchive int64
	if info, err := os.Stat(h.File); err == nil {
		lastArchive = info.Size()
	}

	needs := &backupNeeds{store: size}
	for _, need := range listNeeds(w.Dir.Path(), h, size, lastArchive) {
		free, total, ok := diskfree.Of(need.dir)
		// Another disk may be a network mount that hangs, so status looks at it only to end a warning.
		if need.dir == w.Dir.Path() || ok && need.isAtRisk(free, total) {
			needs.disks = append(needs.disks, need)
		}
	}
	w.needs.Store(needs)
	return nil
}

// diskNeed is the space that the next two backups take on the disk of a directory.
type diskNeed struct {
	dir   string
	bytes int64
}

// listNeeds assumes that the archives go where the last one went, and that the store does not compress. Each backup
// also has a copy of the store in the state directory while it runs.
func listNeeds(state string, h History, store, lastArchive int64) []diskNeed {
	archives := 2 * max(store, lastArchive)
	if h.Made.IsZero() || h.SameDisk {
		return []diskNeed{{dir: state, bytes: store + archives}}
	}

	needs := []diskNeed{{dir: state, bytes: store}}
	if filepath.IsAbs(h.File) { // Otherwise the archive went into a pipe.
		needs = append(needs, diskNeed{dir: filepath.Dir(h.File), bytes: archives})
	}
	return needs
}

// isAtRisk adds a quarter to what the backups require, so that the warning comes while they still succeed.
func (n diskNeed) isAtRisk(free, total int64) bool { return free < (n.bytes+Margin(total))/4*5 }

func (n diskNeed) warn(free, total, store int64) *apipb.Notice {
	const format = "backups will soon fail: the disk of %s has %d MiB free, and the next two need up to %d MiB for a " +
		"store of %d MiB; free some space, or lower retention or backup.keep in overlord.yaml"
	text := fmt.Sprintf(format, n.dir, free>>20, (n.bytes+Margin(total))>>20+1, store>>20+1)
	return &apipb.Notice{Subject: "disk", Level: apipb.NoticeWarning, Text: text}
}
