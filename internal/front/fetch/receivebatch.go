package fetch

import (
	"errors"
	"os"
	"path"
	"sync"
	"syscall"
	"time"

	"dominion/internal/sys/fileop"
)

// maxWaiting limits the files and folders that stay open to be synced together: those of one machine, and again those
// of all others.
var maxWaiting = sync.OnceValue(func() int { return fileop.ShareOfOpenFiles(8, 512) })

// readyFile is a complete file that still has its temporary name.
type readyFile struct {
	file       *os.File
	folder     *os.Root
	part, path string
}

// addReady sets the mode and time of the current file, and lets it wait for commitReady.
func (r *receiver) addReady() error {
	t := time.Unix(0, r.frame.Mtime)
	if err := errors.Join(r.setAccess(), r.folder.Chtimes(r.part, t, t)); err != nil {
		return err
	}
	r.ready, r.file = append(r.ready, readyFile{r.file, r.folder, r.part, r.frame.Path}), nil
	if r.files++; r.frame.Size >= minResume {
		r.commitReady()
	}
	return nil
}

// commitReady syncs the complete files and gives them their names. It closes the folders, except that of a file that is
// still being written.
func (r *receiver) commitReady() {
	files := make([]*os.File, len(r.ready))
	for i, f := range r.ready {
		files[i] = f.file
	}
	for i, err := range fileop.SyncAll(files) {
		f := r.ready[i]
		if err == nil {
			err = f.folder.Rename(f.part, path.Base(r.name(f.path)))
			r.changed[path.Dir(r.name(f.path))] = true
		}
		if err != nil {
			r.countUnwritten(f.path, err)
			_ = f.folder.Remove(f.part) // The next fetch replaces a leftover part.
		}
		f.file.Close()
	}
	r.ready = nil
	r.closeFolders()
}

// retryWithRoom repeats a step that has found the disk full, after the ready files have replaced their older versions.
func (r *receiver) retryWithRoom(step func() error) error {
	err := step()
	if len(r.ready) > 0 && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		r.commitReady()
		return step()
	}
	return err
}

func (r *receiver) countWaiting() int { return len(r.ready) + max(len(r.folders)-1, 0) }
