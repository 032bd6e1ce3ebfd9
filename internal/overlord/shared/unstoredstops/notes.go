package unstoredstops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// maxStopFile is the most bytes that pki.Dir reads back.
const maxStopFile = 16 << 20

var errDamagedStops = errors.New("the file of pending stop requests is damaged")

// Kind says what a Note stops.
type Kind string

// The kinds of stop. Files have these texts.
const (
	JobCancel      Kind = "job.cancel"
	JobPause       Kind = "job.pause"
	JobRefusals    Kind = "job.refusals"
	SchedulePause  Kind = "schedule.pause"
	ScheduleRemove Kind = "schedule.remove"
	MaintenanceSet Kind = "maintenance.set"
	CertRevoke     Kind = "cert.revoke"
)

// Note describes a stop that is not stored yet, so that the next process on this host can redo it.
type Note struct {
	Kind   Kind      `json:"kind"`
	Actor  string    `json:"actor"`
	Object string    `json:"object"` // Object is a job's id, a name, or folded machines.
	At     time.Time `json:"at"`
	// Version is the size of the audit log before the stop. Only a later record can store or supersede the stop.
	Version int64 `json:"version"`

	Reason    string                       `json:"reason,omitempty"`
	Role      pki.Role                     `json:"role,omitempty"`     // Role belongs to CertRevoke.
	IsRemoval bool                         `json:"removal,omitempty"`  // IsRemoval belongs to CertRevoke.
	Period    maintenance.Period           `json:"period,omitzero"`    // Period belongs to MaintenanceSet.
	Refusals  map[string][]session.Refusal `json:"refusals,omitempty"` // Refusals is by job, for JobRefusals.

	// Later has the audit records since Version, except for routine ones. Redo sets it.
	Later []*auditpb.Record `json:"-"`
}

// HasLater reports whether a later record has the subject and one of the actions.
func (n *Note) HasLater(subject string, actions ...string) bool {
	return slices.ContainsFunc(n.Later, func(r *auditpb.Record) bool {
		return r.Subject == subject && slices.Contains(actions, r.Action)
	})
}

// stopFile mirrors the notes of the queued stops in statedir.Stops.
type stopFile struct {
	saving    sync.Mutex  // saving is held across the disk, so no stop may wait for it.
	isRedoing atomic.Bool // isRedoing keeps the file of an earlier process unchanged until all its stops are queued.

	mu    sync.Mutex
	stops []*queuedStop // stops has those with a note, oldest first.
}

func (f *stopFile) addStop(stop *queuedStop) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stops = append(f.stops, stop)
}

func (f *stopFile) removeStop(stop *queuedStop) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stops = slices.DeleteFunc(f.stops, func(other *queuedStop) bool { return other == stop })
}

func (f *stopFile) listStops() []*queuedStop {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.stops)
}

// keepNote has a stop in the file for as long as the store lacks it. A stop that is stored promptly costs no write.
func (w *Writer) keepNote(stop *queuedStop) {
	select {
	case <-stop.done:
	case <-time.After(noteDelay):
		w.saveNoteOf(stop, true)
		<-stop.done
	}

	isUnstored := IsPending(stop.err)
	if !isUnstored {
		w.file.removeStop(stop)
	}
	w.saveNoteOf(stop, isUnstored)
}

// saveNoteOf writes the file, unless that already has or lacks a stop as wanted.
func (w *Writer) saveNoteOf(stop *queuedStop, isWanted bool) {
	w.file.saving.Lock()
	defer w.file.saving.Unlock()
	if stop.isInFile.Load() != isWanted && !w.file.isRedoing.Load() {
		w.saveNotesLocked()
	}
}

func (w *Writer) saveNotesLocked() {
	stops := w.file.listStops()
	err := writeNotes(w.dir, stops)
	if err != nil {
		w.log.Error("cannot write the file of pending stop requests", "error", err)
		return
	}

	for _, stop := range stops {
		stop.isInFile.Store(true)
	}
}

func writeNotes(dir *pki.Dir, stops []*queuedStop) error {
	if len(stops) == 0 {
		return dir.Remove(statedir.Stops)
	}

	var notes []*Note
	for _, stop := range stops {
		notes = append(notes, stop.note)
	}
	text, _ := json.Marshal(notes) // Their fields cannot fail.
	if len(text) > maxStopFile {
		return fmt.Errorf("the pending stop requests exceed the limit of %d bytes", maxStopFile)
	}
	return dir.WriteFile(statedir.Stops, text)
}

func decodeNotes(text []byte) (notes []Note, _ error) {
	err := json.Unmarshal(text, &notes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamagedStops, err)
	}

	for _, n := range notes {
		if n.Kind == "" || n.Version < 0 || !strings.Contains(n.Actor, "/") {
			return nil, fmt.Errorf("%w: a request has an invalid kind, version or actor", errDamagedStops)
		}
	}
	return notes, nil
}

// Redo passes each stop that an earlier process has left in the file to redo, oldest first, with its operator in
// the context. redo queues the stop anew, unless it is stored or superseded. If the store cannot be read, Redo
// fails and leaves the file as it is. A file that cannot be applied in full becomes statedir.DamagedStops.
func (w *Writer) Redo(
	ctx context.Context, readLater func(context.Context, []Note) error, redo func(context.Context, *Note) error,
) error {
	text, damage := w.dir.ReadFile(statedir.Stops)
	if errors.Is(damage, fs.ErrNotExist) {
		return nil
	}
	var notes []Note
	if damage == nil {
		notes, damage = decodeNotes(text)
	}

	w.file.isRedoing.Store(true)
	err := readLater(ctx, notes)
	if err != nil {
		return err
	}
	for _, n := range notes {
		w.log.Info("found a stop request that was not yet saved in the store", "kind", n.Kind, "object",
			n.Object, "operator", n.Actor)
		err := redo(caller.With(ctx, caller.ParseActor(n.Actor)), &n)
		if call.CodeOf(err) == call.Unavailable {
			return err
		}
		damage = errors.Join(damage, err)
	}

	if damage != nil {
		err := w.dir.Root().Rename(statedir.Stops, statedir.DamagedStops)
		w.log.Error("cannot apply the pending stop requests", "file", statedir.DamagedStops, "error",
			errors.Join(damage, err))
	}

	w.file.saving.Lock()
	defer w.file.saving.Unlock()
	w.file.isRedoing.Store(false)
	w.saveNotesLocked()
	return nil
}
