package guarded

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/statefile"
	"dominion/internal/sys/turn"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Dir has a folder for each guarded change that runs, or whose undo has failed.
var Dir = statefile.Declare[record]("guarded", statefile.StartAfresh, statefile.OfMachine)

var (
	errInterrupted = errors.New("the machine, or its agent, went down during the change")
	errUnknown     = call.Errorf(call.Unknown, "%v, and its record is missing", errInterrupted)
)

// Options are what a Keeper needs. All are required.
type Options struct {
	// State is the agent's state directory.
	State *os.Root
	Log   *slog.Logger
	// Connect opens a new connection between the agent and an overlord. again makes the same attempt once more.
	Connect func(ctx context.Context) (again func(context.Context) error, _ error)
	// Report gets a text about the changes whose undo has failed, or "" when there are none.
	Report func(problem string)
}

// A Keeper has the records of a machine's guarded changes.
type Keeper struct {
	options   Options
	recovered chan struct{} // recovered is closed when no change of an earlier process is open.
	stopping  chan struct{}
	inherited []*record // inherited has the records of earlier processes.

	mu sync.Mutex
	// records has those whose results the journal may still lack.
	records []*record
	// stuck has those whose undo has failed, and that nothing has repaired.
	stuck []*record
}

type keeperKey struct{}

// WithKeeper returns the context for a method. Without a Keeper, guarded changes are refused.
func WithKeeper(ctx context.Context, k *Keeper) context.Context {
	return context.WithValue(ctx, keeperKey{}, k)
}

func findKeeper(ctx context.Context) *Keeper {
	k, _ := ctx.Value(keeperKey{}).(*Keeper)
	return k
}

// Open reads the records that an earlier process has left. The caller runs Recover next.
func Open(options Options) *Keeper {
	k := &Keeper{options: options, recovered: make(chan struct{}), stopping: make(chan struct{})}
	folders, err := fs.ReadDir(options.State.FS(), Dir.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		Dir.Warn(options.Log, err)
	}
	for _, folder := range folders {
		r := &record{name: folder.Name(), phase: phaseNone}
		if r.folder, err = options.State.OpenRoot(path.Join(Dir.Name, r.name)); err != nil {
			Dir.Warn(options.Log, err)
			continue
		}
		if err := r.read(); err != nil {
			Dir.Warn(options.Log, err)
			*r = record{name: r.name, folder: r.folder, phase: phaseStuck}
		}
		job, _, _ := strings.Cut(r.name, ".")
		r.Job, _ = call.ParseJobID(job) // No call asks for a folder with another name.
		k.records = append(k.records, r)
	}

	k.inherited = slices.Clone(k.records)
	if len(k.inherited) == 0 {
		close(k.recovered)
	}
	return k
}

// Recover undoes the changes that an earlier process has left open. It returns the jobs that have records, whose calls
// [Resume] can answer now.
func (k *Keeper) Recover(ctx context.Context) (jobs []call.JobID) {
	for _, r := range k.inherited {
		c := &Change{
			keeper: k, isRecovery: true, env: &module.Env{Job: r.Job}, record: r,
			placed: len(r.Items), begun: len(r.listActions()),
			facts: facts{isChanged: r.IsChanged, hasActions: r.hasActions()},
		}
		r.removeDrafts()
		if errors.Is(c.runFrom(ctx, resumeState(r.phase, c.facts), errInterrupted), module.ErrLater) {
			return nil
		}
		jobs = append(jobs, r.Job)
	}
	if len(k.inherited) > 0 {
		close(k.recovered)
	}
	k.Review()
	return jobs
}

// Recovered returns a channel that is closed when Recover has finished its work.
func (k *Keeper) Recovered() <-chan struct{} { return k.recovered }

// Stop says that the agent has begun to stop. An undo that fails from now on is left to the next process.
func (k *Keeper) Stop() { close(k.stopping) }

// createFolder gives a record its name and folder.
func (k *Keeper) createFolder(r *record) (err error) {
	r.name = r.Job.String() + "." + strings.ToLower(rand.Text()[:8]) // A list of steps may have several.
	r.phase = phaseNone
	state, dir := k.options.State, path.Join(Dir.Name, r.name)
	err = errors.Join(state.MkdirAll(dir+"/"+folderNew, 0o700), state.MkdirAll(dir+"/"+folderOld, 0o700))
	if err == nil {
		err = errors.Join(fileop.SyncDir(state.Open, Dir.Name), fileop.SyncDir(state.Open, "."))
	}
	if err == nil {
		r.folder, err = state.OpenRoot(dir)
	}
	if err != nil {
		_ = state.RemoveAll(dir) // The next start tries again.
		return call.Errorf(call.Failed, "record the change in the agent's state directory: %v; nothing was changed",
			fileop.Cause(err))
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.records = append(k.records, r)
	return nil
}

// closeRecord stores the outcome of a change. err is that of its call.
func (k *Keeper) closeRecord(r *record, outcome stage, err error) {
	closed := map[stage]phase{stageUndone: phaseUndone, stageStuck: phaseStuck}[outcome]
	if outcome == stageRefused && r.phase == phaseBegun {
		closed = phasePlanned
	}
	if closed != "" && closed != r.phase {
		k.options.Log.Warn("a guarded change has failed", "job", r.Job, "path", r.Destination, "outcome", closed)
		if err := r.enterPhase(closed); err != nil {
			k.options.Log.Error("cannot close the record of a guarded change", "job", r.Job, "error", err)
			_ = r.folder.Remove(string(r.phase)) // The next start must not undo it again, over later changes.
		}
	}
	if outcome != stageStuck {
		r.removeFiles()
	}

	k.mu.Lock()
	r.err = err
	switch {
	case outcome == stageStuck:
		k.stuck = append(k.stuck, r)
	case outcome == stageDone && await.Closed(k.recovered):
		k.dropStuckLocked(func(old *record) bool { return r.repairs(old) })
	}
	k.mu.Unlock()
	k.Review()
}

// repairs reports whether a successful change has put in force all that a failed undo has left in doubt.
func (r *record) repairs(stuck *record) bool {
	coversFiles := stuck.Destination != "" && turn.IsWithin(string(stuck.Destination), string(r.Destination))
	return coversFiles && (r.hasActions() || !stuck.hasActions())
}

func (k *Keeper) hasStuckAt(destination rawText) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.stuck, func(r *record) bool {
		return r.Destination != "" && turn.Overlap([]string{string(r.Destination)}, []string{string(destination)})
	})
}

func (k *Keeper) dropStuckLocked(isOver func(*record) bool) {
	k.stuck = slices.DeleteFunc(k.stuck, func(r *record) bool {
		if !isOver(r) {
			return false
		}
		k.removeFolder(r)
		return true
	})
}

func (k *Keeper) removeFolder(r *record) {
	r.folder.Close()
	if err := k.options.State.RemoveAll(path.Join(Dir.Name, r.name)); err != nil {
		k.options.Log.Warn("cannot remove the record of a guarded change", "job", r.Job, "error", err)
	}
}

// Review reports the changes whose undo has failed, except those whose folders an administrator has removed.
func (k *Keeper) Review() {
	if !await.Closed(k.recovered) { // The list is not complete yet.
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropStuckLocked(func(r *record) bool {
		_, err := k.options.State.Lstat(path.Join(Dir.Name, r.name))
		return errors.Is(err, fs.ErrNotExist)
	})

	var texts []string
	for _, r := range k.stuck {
		texts = append(texts, fmt.Sprintf("job %s could not undo its change of %s, whose old files are in %s",
			r.Job, cmp.Or(r.Destination, "some files"), r.folder.Name()))
	}
	if len(texts) > 0 {
		texts = append(texts, "repeat the change with good files, or fix the machine and remove that directory")
	}
	k.options.Report(strings.Join(texts, "; "))
}

// Forget removes the records of a job whose result is stored. It leaves the old files of a failed undo.
func (k *Keeper) Forget(job call.JobID) {
	if !await.Closed(k.recovered) { // A list of steps may be stopped while it waits for that.
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.records = slices.DeleteFunc(k.records, func(r *record) bool {
		if r.Job != job {
			return false
		}
		if !slices.Contains(k.stuck, r) {
			k.removeFolder(r)
		}
		return true
	})
}

// findResult returns the result of a call of an earlier process, by the name of its record.
func (k *Keeper) findResult(name string) (success json.RawMessage, failure callargs.GuardOut, _ error) {
	if !await.Closed(k.recovered) {
		return nil, failure, module.ErrLater
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	at := slices.IndexFunc(k.records, func(r *record) bool { return r.name == name })
	if at < 0 {
		return nil, failure, errUnknown
	}

	r := k.records[at]
	failure.Undone = r.phase == phaseUndone
	if r.phase == phaseStuck {
		failure.OldFiles = r.folder.Name()
	}
	return r.Output, failure, r.err
}
