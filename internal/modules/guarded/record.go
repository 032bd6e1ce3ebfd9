package guarded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"dominion/call"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// A phase is the name of a record's file. A rename changes it, which needs no room on the disk.
type phase string

const (
	phaseNone    phase = "unwritten"
	phasePlanned phase = "planned"
	phaseBegun   phase = "begun"
	phaseRetried phase = "retried"
	phaseLastTry phase = "last-try"
	phaseDone    phase = "done"
	phaseUndone  phase = "undone"
	phaseStuck   phase = "undo-failed"
)

// The folders beside a record.
const (
	folderNew = "new"
	folderOld = "old"
)

// A record has all that a later process needs to undo a change, or to report its success.
type record struct {
	Job         call.JobID `json:"job"`
	Destination rawText    `json:"destination"`
	Items       []item     `json:"items"`
	Units       []unit     `json:"units,omitempty"`
	Apply       string     `json:"apply,omitempty"`
	IsChanged   bool       `json:"changed"` // IsChanged is facts.isChanged.
	// Output is the method's output in case of success.
	Output json.RawMessage `json:"output"`

	name   string   // name is that of the folder, and begins with the job.
	folder *os.Root // folder is nil in a dry run.
	phase  phase
	// reserves has the files of reserveRoom, by their devices.
	reserves map[uint64]*place.Draft
	err      error // err is the call's error, once the record is closed.
}

func (r *record) hasActions() bool { return len(r.Units) > 0 || r.Apply != "" }

func (r *record) createFile(name string) (*os.File, error) {
	return r.folder.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

func (r *record) syncFile(f *os.File, dir string) error {
	if err := f.Sync(); err != nil {
		return err
	}
	return fileop.SyncDir(r.folder.Open, dir)
}

// copyOut writes a file of the record's folder to w.
func (r *record) copyOut(ctx context.Context, w io.Writer, name string) error {
	f, err := r.folder.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return copyFile(ctx, w, f)
}

// write stores the record as planned.
func (r *record) write() error {
	f, err := r.createFile(string(phaseNone))
	if err == nil {
		defer f.Close()
		err = json.NewEncoder(f).Encode(r)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("record the change in the agent's state directory: %w", fileop.Cause(err))
	}
	return r.enterPhase(phasePlanned)
}

// enterPhase renames the record, durably.
func (r *record) enterPhase(next phase) error {
	err := r.folder.Rename(string(r.phase), string(next))
	if err == nil {
		r.phase = next
		err = fileop.SyncDir(r.folder.Open, ".")
	}
	if err != nil {
		return fmt.Errorf("record the change as %s: %w", next, fileop.Cause(err))
	}
	return nil
}

// read loads the record of a folder. A folder without one stays in phaseNone.
func (r *record) read() error {
	phases := []phase{phasePlanned, phaseBegun, phaseRetried, phaseLastTry, phaseDone, phaseUndone, phaseStuck}
	for _, p := range phases {
		text, err := r.folder.ReadFile(string(p))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		r.phase = p
		if err != nil {
			return err
		}
		return json.Unmarshal(text, r)
	}
	return nil
}

// removeFiles removes the old and the new content. The folder's removal tries again.
func (r *record) removeFiles() {
	_ = r.folder.RemoveAll(folderNew)
	_ = r.folder.RemoveAll(folderOld)
}
