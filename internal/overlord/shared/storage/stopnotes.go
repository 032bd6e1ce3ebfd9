package storage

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
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// maxStopFile is the most bytes that pki.Dir reads back.
const maxStopFile = 16 << 20

var errDamagedStops = errors.New("the file of unstored stops is damaged")

// StopKind says what a StopNote stops.
type StopKind string

// The kinds of stop. Files have these texts.
const (
	JobCancel      StopKind = "job.cancel"
	JobPause       StopKind = "job.pause"
	JobRefusals    StopKind = "job.refusals"
	SchedulePause  StopKind = "schedule.pause"
	ScheduleRemove StopKind = "schedule.remove"
	MaintenanceSet StopKind = "maintenance.set"
	CertRevoke     StopKind = "cert.revoke"
)

// StopNote describes a stop that is not stored yet, so that the next process on this host can redo it.
type StopNote struct {
	Kind   StopKind  `json:"kind"`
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

	// Later has the audit records since Version, except for routine ones. RedoStops sets it.
	Later []*auditpb.Record `json:"-"`
}

// NewStopNote begins the note of a stop. Call it before the stop takes effect.
func (k *Storage) NewStopNote(kind StopKind, actor, object string) *StopNote {
	return &StopNote{Kind: kind, Actor: actor, Object: object, At: time.Now(), Version: k.LogSize()}
}

// HasLater reports whether a later record has the subject and one of the actions.
func (n *StopNote) HasLater(subject string, actions ...string) bool {
	return slices.ContainsFunc(n.Later, func(r *auditpb.Record) bool {
		return r.Subject == subject && slices.Contains(actions, r.Action)
	})
}

// IsShared reports whether standby hosts can use the store. A command that finds no stop to lift then leaves a record
// all the same, because another host may have that stop in its file.
func (k *Storage) IsShared() bool { return k.isShared }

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
func (k *Storage) keepNote(stop *queuedStop) {
	select {
	case <-stop.done:
	case <-time.After(noteDelay):
		k.saveNoteOf(stop, true)
		<-stop.done
	}

	isUnstored := IsStopPending(stop.err)
	if !isUnstored {
		k.stopFile.removeStop(stop)
	}
	k.saveNoteOf(stop, isUnstored)
}

// saveNoteOf writes the file, unless that already has or lacks a stop as wanted.
func (k *Storage) saveNoteOf(stop *queuedStop, isWanted bool) {
	k.stopFile.saving.Lock()
	defer k.stopFile.saving.Unlock()
	if stop.isInFile.Load() != isWanted && !k.stopFile.isRedoing.Load() {
		k.saveNotesLocked()
	}
}

func (k *Storage) saveNotesLocked() {
	stops := k.stopFile.listStops()
	err := writeNotes(k.dir, stops)
	if err != nil {
		k.log.Error("the file of unstored stops was not written", "error", err)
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

	var notes []*StopNote
	for _, stop := range stops {
		notes = append(notes, stop.note)
	}
	text, _ := json.Marshal(notes) // Their fields cannot fail.
	if len(text) > maxStopFile {
		return fmt.Errorf("the stops need more than %d bytes", maxStopFile)
	}
	return dir.WriteFile(statedir.Stops, text)
}

func decodeNotes(text []byte) (notes []StopNote, _ error) {
	err := json.Unmarshal(text, &notes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamagedStops, err)
	}

	for _, n := range notes {
		if n.Kind == "" || n.Version < 0 || !strings.Contains(n.Actor, "/") {
			return nil, fmt.Errorf("%w: a stop has an invalid kind, version or actor", errDamagedStops)
		}
	}
	return notes, nil
}

// RedoStops passes each stop that an earlier process has left in the file to redo, oldest first, with its operator in
// the context. redo queues the stop anew, unless it is stored or superseded. If the store cannot be read, RedoStops
// fails and leaves the file as it is. A file that cannot be applied in full becomes statedir.DamagedStops.
func (k *Storage) RedoStops(ctx context.Context, redo func(context.Context, *StopNote) error) error {
	text, damage := k.dir.ReadFile(statedir.Stops)
	if errors.Is(damage, fs.ErrNotExist) {
		return nil
	}
	var notes []StopNote
	if damage == nil {
		notes, damage = decodeNotes(text)
	}

	k.stopFile.isRedoing.Store(true)
	err := k.readLaterRecords(ctx, notes)
	if err != nil {
		return err
	}
	for _, n := range notes {
		k.log.Info("unstored stop found", "kind", n.Kind, "object", n.Object, "operator", n.Actor)
		err := redo(caller.With(ctx, caller.ParseActor(n.Actor)), &n)
		if call.CodeOf(err) == call.Unavailable {
			return err
		}
		damage = errors.Join(damage, err)
	}

	if damage != nil {
		err := k.dir.Root().Rename(statedir.Stops, statedir.DamagedStops)
		k.log.Error("unstored stops not applied", "file", statedir.DamagedStops, "error", errors.Join(damage, err))
	}

	k.stopFile.saving.Lock()
	defer k.stopFile.saving.Unlock()
	k.stopFile.isRedoing.Store(false)
	k.saveNotesLocked()
	return nil
}

// readLaterRecords sets Later in all notes before any is redone, so that none supersedes another.
func (k *Storage) readLaterRecords(ctx context.Context, notes []StopNote) error {
	oldest := k.LogSize()
	for _, n := range notes {
		oldest = min(oldest, n.Version)
	}

	for row, err := range k.DB.LogRows(ctx, oldest, k.LogSize()) {
		if err != nil {
			return err
		}
		record, err := audit.Decode(row.Leaf)
		if err != nil || slices.Contains(routineActions, record.Action) { // A damaged record lifts no stop.
			continue
		}
		for i := range notes {
			if row.Index >= notes[i].Version {
				notes[i].Later = append(notes[i].Later, record)
			}
		}
	}
	return nil
}
