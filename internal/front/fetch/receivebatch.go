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
	file   *os.File
	folder *os.Root

	part, path string
	name       string // name is the result of receiver.name for path.
}

// addReady sets the mode and time of the current file, and lets it wait for commitReady.
func (r *receiver) addReady() error {
	t := time.Unix(0, r.frame.Mtime)
	if err := errors.Join(r.setAccess(), r.folder.Chtimes(r.part, t, t)); err != nil {
		return err
	}
	r.ready = append(r.ready, readyFile{
		file: r.file, folder: r.folder, part: r.part, path: r.frame.Path, name: r.name(r.frame.Path),
	})
	r.file = nil
	if r.files++; r.frame.Size >= minResume {
		r.commitReady()
	}
	return nil
}

// A commit syncs complete files and gives them their names, while the next ones arrive.
type commit struct {
	files   []readyFile
	folders []*os.Root // folders stay open for the files.
	errs    []error    // errs has an entry for each file, once done is over.
	done    sync.WaitGroup
}

func (c *commit) run() {
	files := make([]*os.File, len(c.files))
	for i, f := range c.files {
		files[i] = f.file
	}
	c.errs = fileop.SyncAll(files)
	for i, f := range c.files {
		if c.errs[i] == nil {
			c.errs[i] = f.folder.Rename(f.part, path.Base(f.name))
		}
		if c.errs[i] != nil {
			_ = f.folder.Remove(f.part) // The next fetch replaces a leftover part.
		}
		f.file.Close()
	}
	for _, folder := range c.folders {
		folder.Close()
	}
}

// commitReady puts all complete files in place. It closes the folders, except that of a file that is still being
// written.
func (r *receiver) commitReady() {
	r.beginCommit()
	r.finishCommit()
}

// commitIfFull begins a commit if half of the allowed files and folders wait for one.
func (r *receiver) commitIfFull() {
	if 2*r.countUncommitted() >= maxWaiting() {
		r.beginCommit()
	}
}

func (r *receiver) beginCommit() {
	r.finishCommit()
	r.underWay = &commit{files: r.ready, folders: r.releaseFolders()}
	r.ready = nil
	r.underWay.done.Go(r.underWay.run)
}

func (r *receiver) finishCommit() {
	c := r.underWay
	if c == nil {
		return
	}
	c.done.Wait()
	r.underWay = nil
	for i, f := range c.files {
		r.changed[path.Dir(f.name)] = true
		if c.errs[i] != nil {
			r.countUnwritten(f.path, c.errs[i])
		}
	}
}

// retryWithRoom repeats a step that has found the disk full, after the ready files have replaced their older versions.
func (r *receiver) retryWithRoom(step func() error) error {
	err := step()
	hasWaiting := len(r.ready) > 0 || r.underWay != nil
	if hasWaiting && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		r.commitReady()
		return step()
	}
	return err
}

func (r *receiver) countUncommitted() int { return len(r.ready) + max(len(r.folders)-1, 0) }

func (r *receiver) countWaiting() int {
	if c := r.underWay; c != nil {
		return r.countUncommitted() + len(c.files) + len(c.folders)
	}
	return r.countUncommitted()
}
