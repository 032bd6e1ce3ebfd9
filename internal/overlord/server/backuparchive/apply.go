package backuparchive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/snapshot"
	"dominion/internal/sys/fileop"
	"dominion/internal/trust/pki"
)

// A marker is in the state directory from the first change of a restore to its last. No overlord starts while it is
// there, and a repeated restore takes its permissions from it.
type marker struct {
	Aside    string `json:"aside,omitempty"`    // The old state is on its way to this folder of the state directory.
	Database string `json:"database,omitempty"` // The restore was allowed to fill this database.
}

func readMarker(state string) (m marker, found bool, err error) {
	path := filepath.Join(state, backupstatus.FileRestoring)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		return m, false, fmt.Errorf("read %s: %w", path, err)
	}
	return m, true, nil
}

func (m marker) save(dir *pki.Dir) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return dir.WriteFile(backupstatus.FileRestoring, text)
}

// Apply carries the restore out. It fails while an overlord uses the state directory, or the database that is to be
// filled. If Begun is set after an error, no overlord starts here until a restore has finished.
func (r *Restore) Apply(ctx context.Context) error {
	if err := os.Chmod(r.To.State, 0o700); err != nil { //nolint:gosec // a directory, perhaps from a plain mkdir
		return err
	}
	dir, err := pki.OpenDir(r.To.State)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Lock(); errors.Is(err, pki.ErrLocked) {
		return fmt.Errorf("an overlord is running in %s; stop it, then run this again", r.To.State)
	} else if err != nil {
		return err
	}
	if err := r.checkHost(); err != nil { // an overlord may have run since the first check
		return err
	}
	if r.mark.Aside == "" {
		r.mark.Aside = freeAsideName(dir)
	}
	if r.isForeign(dir) {
		r.To.Note("the overlord being replaced has a different name or root key from the one in the backup")
	}
	r.carryRevocations(ctx)
	if err := r.fillDatabase(ctx, dir); err != nil {
		return err
	}
	r.Begun = true
	aside := filepath.Join(r.To.State, r.mark.Aside)
	if err := r.moveStateAside(ctx, dir, aside); err != nil {
		return fmt.Errorf("move the old state aside: %w", err)
	}
	if err := r.installItems(ctx, aside); err != nil {
		return err
	}
	if r.Missing = r.findMissing(); exists(aside) {
		r.Aside = aside
	}
	return dir.Remove(backupstatus.FileRestoring)
}

// carryRevocations takes the later revocations and policy from the stores that the restore replaces, because they may
// have reached no machine. Such a store may be damaged, so a failure stops nothing.
func (r *Restore) carryRevocations(ctx context.Context) {
	if r.To.KeepStore {
		return
	}
	var places []string
	if file := filepath.Join(r.To.State, statedir.Store); exists(file) {
		places = append(places, file)
	}
	if r.occupied {
		places = append(places, r.database)
	}
	for _, place := range places {
		switch n, err := r.carryFrom(ctx, place); {
		case err != nil:
			r.To.Note("cannot read the revocations in the replaced store, so they can be recovered only from the "+
				"machines: %v", err)
		case n > 0:
			r.To.Note("certificates and names that were revoked after the backup and remain revoked: %d", n)
		}
	}
}

func (r *Restore) carryFrom(ctx context.Context, place string) (int, error) {
	old, err := snapshot.OpenSource(ctx, place)
	if err != nil {
		return 0, err
	}
	defer old.Close()
	if logID, err := old.LogID(ctx); err != nil || logID != r.unpacked.logID {
		return 0, err
	}
	return old.CarryRevocations(ctx, filepath.Join(r.unpacked.dir, entryStore))
}

func freeAsideName(dir *pki.Dir) string {
	for at := time.Now().UTC(); ; at = at.Add(time.Second) {
		if name := asidePrefix + at.Format(stampLayout); !has(dir, name) {
			return name
		}
	}
}

// fillDatabase writes the marker, and then the store if that goes to PostgreSQL. The database comes first, because it
// can refuse without a trace.
func (r *Restore) fillDatabase(ctx context.Context, dir *pki.Dir) error {
	if r.database == "" || r.To.KeepStore {
		return r.mark.save(dir)
	}
	r.mark.Database = store.NameOf(r.database)
	if err := r.mark.save(dir); err != nil {
		return err
	}
	schema := ""
	if r.occupied {
		schema = "replaced_" + strings.Replace(time.Now().UTC().Format("20060102_150405.000"), ".", "", 1)
	}
	err := snapshot.LoadSnapshot(ctx, filepath.Join(r.unpacked.dir, entryStore), r.database, schema, r.To.Progress)
	switch {
	case err == nil:
		r.AsideSchema = schema
	case errors.Is(err, snapshot.ErrUnknownOutcome):
		r.Begun = true
	case !r.Begun:
		err = errors.Join(err, dir.Remove(backupstatus.FileRestoring))
	}
	return err
}

// listOldState returns the names in the state directory that a restore moves aside, with the keys last. What proves a
// later refusal stays, unless it is foreign: of another overlord. So do folders that no archive replaces as a whole.
func (r *Restore) listOldState(foreign bool) ([]string, error) {
	all, err := os.ReadDir(r.To.State)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, f := range all {
		var moves bool
		switch name := f.Name(); name {
		case fileLock, statedir.Mark, statedir.Address, backupstatus.FileRestoring, keysDir, provisionDir, cacheDir,
			statedir.CacheSections:
		case statedir.Agent, fileRevocations, statedir.Policy, backupstatus.FileHistory, statedir.Stops:
			moves = foreign
		case statedir.Checkpoint: // it proves how far the store that stays has come
			moves = foreign || !r.To.KeepStore
		default:
			path := filepath.Join(r.To.State, name)
			moves = !f.IsDir() && !strings.HasPrefix(name, ".") && !isSameFile(path, r.File)
		}
		if moves {
			names = append(names, f.Name())
		}
	}
	for _, name := range []string{statedir.TLSCert, keysDir} { // they tell a repeated restore whose state this is
		if exists(filepath.Join(r.To.State, name)) {
			names = append(slices.DeleteFunc(names, func(n string) bool { return n == name }), name)
		}
	}
	return names, nil
}

func isSameFile(a, b string) bool {
	x, err := os.Stat(a)
	y, otherErr := os.Stat(b)
	return err == nil && otherErr == nil && os.SameFile(x, y)
}

// isForeign reports whether the state directory has the keys of another overlord than the archive's.
func (r *Restore) isForeign(dir *pki.Dir) bool {
	root, err := readRoot(dir)
	name, _ := keyring.FirstName(dir) // damaged keys prove nothing
	return err == nil && pki.Pin(root) != r.Pin || name != "" && name != r.Name
}

// moveStateAside empties the state directory into aside. A repeated restore goes on with the same folder, so that a
// store is never parted from its write-ahead log.
func (r *Restore) moveStateAside(ctx context.Context, dir *pki.Dir, aside string) error {
	names, err := r.listOldState(r.isForeign(dir))
	if err != nil {
		return err
	}
	for i, name := range names {
		if err := errors.Join(context.Cause(ctx), os.MkdirAll(aside, 0o700)); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(r.To.State, name), filepath.Join(aside, name)); err != nil {
			return err
		}
		r.To.Progress(int64(i+1), int64(len(names)), "files moved aside")
	}
	if len(names) > 0 {
		if err := fileop.SyncDir(os.Open, aside); err != nil {
			return err
		}
	}
	r.mark.Aside = ""
	return r.mark.save(dir)
}
