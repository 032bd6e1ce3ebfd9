package journal

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/framelog"
)

const (
	fileName = "journal"
	fileNew  = "journal.new" // the replacement while it is being written
)

// damageError describes damage to the file that no crash explains.
type damageError struct {
	offset int64
	what   string
}

func (e *damageError) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d: %s", fileName, e.offset, e.what)
}

// Open opens or creates the journal in the directory path, which it makes with mode 0700. It cuts off an
// unfinished write at the end. It renames a damaged file and begins a new journal. Both repairs appear in
// the log and in Notes. The caller must ensure that only one Journal is open on a directory.
func Open(path string, opt Options) (*Journal, error) {
	opt.Entries = cmp.Or(opt.Entries, 100_000)
	opt.Results = cmp.Or(opt.Results, 64<<20)
	if opt.Now == nil {
		opt.Now = time.Now
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	dir, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	j := &Journal{opt: opt, dir: dir, sync: datasync}
	j.writer = j.newWriter()
	j.watch() // no entries yet; settle calls it again
	err = j.load()
	if damage, ok := errors.AsType[*damageError](err); ok && !opt.Strict {
		err = j.setAside(damage)
	}
	if err != nil {
		if j.file != nil {
			_ = j.file.Close() // err matters more
		}
		_ = dir.Close()
		return nil, fmt.Errorf("open journal %s: %w", path, err)
	}
	return j, nil
}

// load reads the file, or begins one when there is none.
func (j *Journal) load() error {
	if err := j.dir.Remove(fileNew); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := j.dir.OpenFile(fileName, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return j.begin()
	}
	if err != nil {
		return err
	}
	j.file = f
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	head, err := framelog.ReadAt(f, nil, 0, min(size, headerSize))
	if err != nil {
		return err
	}
	h, err := parseHeader(head)
	if err != nil { // no crash explains this: the file is renamed into place with its header
		return &damageError{what: err.Error()}
	}
	j.id, j.floor = h.id, h.floor
	if h.birth != 0 {
		j.births = []int64{h.birth}
	}
	end, bad, err := scan(f, size, h.id, j.replay)
	if err != nil {
		return err
	}
	if bad != nil && j.opt.Strict {
		return &damageError{offset: end, what: bad.Error()}
	}
	// A bad frame can have all its bytes if the disk stored the end of a write before its start. But it may also have
	// been durable, and have recorded that jobs started.
	doubtful := bad != nil && frames.IsComplete(f, end, size)
	if bad != nil {
		if err := j.checkTail(end, size, bad, doubtful); err != nil {
			return err
		}
	}
	j.offset = end
	j.settle()
	if doubtful { // The frame stays until then, so that a crash cannot make the file look sound.
		return j.rewriteWithoutBirth()
	}
	return framelog.Settle(f, end, size)
}

// rewriteWithoutBirth rewrites the file without its birth, so that an overlord sets a new one and older orders are
// refused. Known jobs stay known.
func (j *Journal) rewriteWithoutBirth() error {
	j.births = nil
	return j.rewrite()
}

// checkTail notes an unfinished write, and fails if more follows than one crash can leave.
func (j *Journal) checkTail(end, size int64, bad error, doubtful bool) error {
	at, found, err := frameAfter(j.file, end, size, j.id)
	if err != nil {
		return err
	}
	if found {
		return &damageError{offset: end, what: fmt.Sprintf("%v, and more follows at byte %d", bad, at)}
	}
	if doubtful {
		j.note("the end of the journal was torn, or damaged: it is cut off, and earlier orders are refused", end, size-end)
		return nil
	}
	j.note("the end of the journal was torn and is cut off", end, size-end)
	return nil
}

func (j *Journal) note(what string, offset, bytes int64) {
	j.opt.Log.Warn("journal repaired", "what", what, "offset", offset, "bytes", bytes)
	j.notes = append(j.notes, fmt.Sprintf("%s at byte %d, %d bytes", what, offset, bytes))
}

// replay applies one record of the file to the state in memory.
func (j *Journal) replay(r record, offset, size int64) {
	if r.kind == kindBirth {
		if !slices.Contains(j.births, r.expiry) {
			j.births = append(j.births, r.expiry)
		}
		return
	}
	if r.isMemo() {
		j.memo = slices.Clone(r.result.Output)
		return
	}
	e, ok := j.entries[r.job]
	if r.kind == kindStarted {
		if ok {
			return
		}
		e = entry{expiry: r.expiry, state: uint8(call.Started), flags: written}
		// These cannot fail: the same names were interned when the records were written.
		e.overlord, _ = j.intern(r.overlord)
		e.method, _ = j.intern(r.method)
		j.live += r.size()
	} else if !ok {
		return // a job that was forgotten before the last compaction
	}
	switch r.kind {
	case kindFinished:
		e.state, e.code, e.ended = uint8(call.Finished), r.result.Code, r.ended
		e.offset, e.size = offset, uint32(size)
	case kindDropped:
		e.state, e.code, e.ended = uint8(call.Finished), r.result.Code, r.ended
		e.flags |= heard
	case kindReleased:
		e.flags |= heard
	}
	if j.entries == nil {
		j.entries = make(map[call.JobID]entry)
	}
	j.entries[r.job] = e
}

// settle ends the jobs that were running when the machine went down, and computes the byte counts.
func (j *Journal) settle() {
	j.watch()
	now := j.opt.Now().UnixMilli()
	unknown := 0
	for job, e := range j.entries {
		if e.offset == 0 && e.state == uint8(call.Started) {
			e.state, e.code, e.ended = uint8(call.Finished), uint32(call.Unknown), now
			e.flags |= cut
			j.entries[job] = e
			if !e.is(heard) {
				unknown++
			}
		}
		if !e.is(heard) {
			j.unheard += int64(e.size)
			j.live += int64(e.size)
		}
	}
	j.forget(now)
	if unknown > 0 {
		j.opt.Log.Warn("jobs were running when this machine, or its agent, went down: their outcome is unknown", "jobs", unknown)
	}
}

// begin makes a new journal.
func (j *Journal) begin() error {
	rand.Read(j.id[:]) // never fails (crypto/rand since Go 1.24)
	j.births, j.floor, j.offset = nil, 0, headerSize
	j.entries, j.names, j.index, j.live, j.unheard, j.first = nil, nil, nil, 0, 0, 0
	f, err := j.dir.OpenFile(fileNew, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	j.file = f
	if _, err := f.Write(header{id: j.id}.encode()); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return j.replace()
}

// replace durably renames the new file into place.
func (j *Journal) replace() error {
	if err := j.dir.Rename(fileNew, fileName); err != nil {
		return err
	}
	return fileop.SyncDir(j.dir.Open, ".")
}

// setAside renames a damaged file and begins a new journal, with an id of its own.
func (j *Journal) setAside(damage *damageError) error {
	_ = j.file.Close() // nothing was written to it
	name := "damaged-" + time.Now().UTC().Format("20060102T150405.000000000")
	if err := j.dir.Rename(fileName, name); err != nil {
		return err
	}
	j.opt.Log.Error("the journal is damaged and was moved aside; the record of earlier jobs on this machine is lost",
		"error", damage, "file", name)
	j.notes = append(j.notes, fmt.Sprintf("%v; it is kept as %s, and a new journal was started", damage, name))
	return j.begin()
}
