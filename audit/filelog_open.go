package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"dominion/call"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/framelog"
)

// load lists the files and scans the newest one.
func (l *FileLog) load() error {
	if err := l.list(); err != nil {
		return err
	}
	for len(l.files) > 0 {
		last := l.files[len(l.files)-1]
		begun, err := l.loadLast(last)
		if err != nil || begun {
			return err
		}
		// A crash interrupted the creation of this file: it has no header.
		l.note("the newest file of the audit log was never finished and is removed", fileName(last.first), 0, last.size)
		if err := l.dir.Remove(fileName(last.first)); err != nil {
			return err
		}
		l.files = l.files[:len(l.files)-1]
	}
	l.id, l.tree = newLogID(), new(Tree)
	return l.begin(l.tree)
}

// list finds the files of the log, oldest first.
func (l *FileLog) list() error {
	d, err := l.dir.Open(".")
	if err != nil {
		return err
	}
	entries, err := d.ReadDir(-1)
	if err = errors.Join(err, d.Close()); err != nil {
		return err
	}
	name := regexp.MustCompile(`^[0-9]{20}\.log$`)
	l.files = nil
	for _, e := range entries {
		if !name.MatchString(e.Name()) {
			continue
		}
		first, err := strconv.ParseInt(e.Name()[:20], 10, 64)
		if err != nil {
			return &DamageError{File: e.Name(), What: "the file name is not a record number"}
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		l.files = append(l.files, segment{first: first, size: info.Size()})
	}
	slices.SortFunc(l.files, func(a, b segment) int { return int(min(max(a.first-b.first, -1), 1)) })
	return nil
}

// loadLast opens the newest file for writing. It returns false if the file has no header.
func (l *FileLog) loadLast(last segment) (bool, error) {
	name := fileName(last.first)
	f, err := l.dir.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	s, err := scan(f, last.size, nil)
	if err == nil && s.tree == nil {
		err = checkTail(f, last, s)
		return false, errors.Join(err, f.Close())
	}
	if err == nil && s.tree.Size() < last.first {
		err = &DamageError{File: name, Index: last.first, What: "the file's header does not match its name"}
	}
	if err == nil && s.bad != nil {
		err = checkTail(f, last, s)
	}
	if err == nil {
		err = framelog.Settle(f, s.end, last.size)
	}
	if err != nil {
		return false, errors.Join(err, f.Close())
	}
	if s.bad != nil {
		l.note("the end of the audit log was torn and is cut off", name, s.end, last.size-s.end)
	}
	l.id, l.tree, l.file, l.offset = s.id, s.tree, f, s.end
	l.files[len(l.files)-1].size = s.end
	return true, nil
}

// checkTail returns a *DamageError unless a crash explains why a scan has stopped early.
func checkTail(f *os.File, last segment, s scanned) error {
	next := last.first
	if s.tree != nil {
		next = s.tree.Size()
	}
	at, found, err := frames.FindDamage(f, s.end, last.size, func(rest []byte, _ int64) bool {
		first, _, _, err := parseFrame(rest)
		return err == nil && (s.tree == nil || first > next)
	})
	if !found {
		return err
	}
	what := fmt.Sprintf("%v, although more data follows at byte %d", s.bad, at)
	return &DamageError{File: fileName(last.first), Offset: s.end, Index: next, What: what}
}

func (l *FileLog) note(what, file string, offset, bytes int64) {
	l.opt.Log.Warn("audit log repaired", "what", what, "file", file, "offset", offset, "bytes", bytes)
	l.notes = append(l.notes, fmt.Sprintf("%s: %s at byte %d, %d bytes", what, file, offset, bytes))
}

// errNoRoom is returned before any header is written, so that the old file is the last one even after a crash.
var errNoRoom = errors.New("not enough disk space for a new file")

// begin starts a new file after the leaves of t. The caller holds the lock, unless l is not shared yet.
func (l *FileLog) begin(t *Tree) error {
	header, err := appendHeader(nil, l.id, t)
	if err != nil {
		return err
	}
	name := fileName(t.Size())
	f, err := l.createFile(name)
	if err != nil {
		return err
	}
	if _, err = f.Write(header); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = fileop.SyncDir(l.dir.Open, ".")
	}
	if err != nil {
		return errors.Join(err, f.Close(), l.dir.Remove(name))
	}
	l.file, l.offset = f, int64(len(header))
	l.mu.Lock()
	l.files = append(l.files, segment{first: t.Size(), size: l.offset})
	l.mu.Unlock()
	return nil
}

// createFile returns an empty file, which has the reserve of the current one.
func (l *FileLog) createFile(name string) (*os.File, error) {
	f, err := l.dir.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if errors.Is(err, syscall.ENOSPC) {
		return nil, fmt.Errorf("%w: %w", errNoRoom, err)
	}
	if err != nil || l.file == nil {
		return f, err
	}
	if err := diskfree.InheritReserve(f, l.file); err != nil {
		return nil, errors.Join(errNoRoom, err, f.Close(), l.dir.Remove(name))
	}
	return f, nil
}

// rotate starts a new file and removes the oldest ones beyond Keep. On a full disk it keeps the current file, whose
// reserve may still take records.
func (l *FileLog) rotate(t *Tree) error {
	old := l.file
	if err := l.begin(t); errors.Is(err, errNoRoom) {
		return nil
	} else if err != nil {
		return call.Errorf(call.Unavailable, "create a new audit log file on this machine: %v", err)
	}
	err := old.Close()
	l.mu.Lock()
	total, drop := int64(0), 0
	for _, s := range l.files {
		total += s.size
	}
	for ; total+l.opt.Segment > l.opt.Keep && drop < len(l.files)-1; drop++ {
		total -= l.files[drop].size
	}
	gone := slices.Clone(l.files[:drop])
	l.files = slices.Delete(l.files, 0, drop)
	l.mu.Unlock()
	for _, s := range gone {
		err = errors.Join(err, l.dir.Remove(fileName(s.first)))
	}
	if err != nil {
		l.opt.Log.Warn("cannot remove an old audit log file", "error", err)
	}
	return nil
}

// setAside moves a damaged log away and starts a new one with a new id.
func (l *FileLog) setAside(damage *DamageError) error {
	folder := "damaged-" + time.Now().UTC().Format("20060102T150405.000")
	if err := l.dir.Mkdir(folder, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	for _, s := range l.files {
		if err := l.dir.Rename(fileName(s.first), folder+"/"+fileName(s.first)); err != nil {
			return err
		}
	}
	l.opt.Log.Error("the audit log is damaged and was moved aside", "error", damage, "directory", folder)
	l.notes = append(l.notes, fmt.Sprintf("%v; the log is kept in %s, and a new one was started", damage, folder))
	l.files, l.id, l.tree = nil, newLogID(), new(Tree)
	return l.begin(l.tree)
}
