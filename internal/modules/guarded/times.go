package guarded

import (
	"io/fs"
	"os"
	"syscall"
	"time"

	"dominion/internal/sys/place"
)

// touchFiles gives the files with other content the present time, until restore is called. Otherwise make and BIND
// would pass over a file whose time is that of its source, or that of the old file. A failure only leaves the time.
func (r *record) touchFiles() (restore func()) {
	now := time.Now().Truncate(time.Microsecond)
	own := make(map[*item]time.Time)
	for i := range r.Items {
		it := &r.Items[i]
		if it.Staged == "" && it.Kept == "" {
			continue
		}
		it.withFile(func(f *os.File, info fs.FileInfo) {
			if place.SetTime(f, now) == nil {
				own[it] = info.ModTime()
			}
		})
	}

	return func() {
		for it, modTime := range own {
			it.withFile(func(f *os.File, info fs.FileInfo) {
				if !info.ModTime().After(now) { // Otherwise an action has written it.
					_ = place.SetTime(f, modTime)
				}
			})
		}
	}
}

// withFile calls use if the item's path has a regular file that no other user can have swapped for somebody else's.
func (it *item) withFile(use func(*os.File, fs.FileInfo)) {
	at, err := it.openPlace()
	if err != nil {
		return
	}
	defer at.Close()
	f, info, err := at.File(os.O_RDONLY)
	if err != nil {
		return
	}
	defer f.Close()

	isOld := info.Sys().(*syscall.Stat_t).Ino == it.Old.Inode
	if at.Trusted || isOld || place.Links(info) == 1 {
		use(f, info)
	}
}
