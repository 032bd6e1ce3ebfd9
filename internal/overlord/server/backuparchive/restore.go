package backuparchive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/deploy/setup"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/snapshot"
	"dominion/internal/sys/diskfree"
)

// RestoreOptions say where an archive is restored, and what may give way to it.
type RestoreOptions struct {
	Archive
	State  string // It is an absolute path. Empty means the place that the archive came from.
	Config string // It is an absolute path. Empty means the old place, or in another state directory that one.
	Store  string // It is the URL of a database. Empty means the archive's, or SQLite if it has none.
	SQLite bool   // The store becomes a SQLite file, whatever it was.

	Replace      bool // The files of this host that are in the way move aside.
	ReplaceStore bool // A store in the PostgreSQL database moves aside.
	KeepStore    bool // The store in the PostgreSQL database stays, and only this host is restored.

	Note func(format string, args ...any) // Required. It gets the messages for the user.
}

// Restore is a restore whose archive and destination have been checked.
type Restore struct {
	Summary
	// To has the options with State, Config, Store and KeepStore as they apply.
	To RestoreOptions
	// Aside is the folder with the files that Apply has replaced, and AsideSchema the schema with the tables. They are
	// empty if nothing was in the way.
	Aside, AsideSchema string
	// Missing lists the interpreters and the targets of links that the host lacks after Apply.
	Missing []Omission
	// Begun reports whether this restore or an interrupted one has changed the host.
	Begun bool

	unpacked *unpacked
	database string   // It is To.Store, with the archive's files for those that this host lacks.
	occupied bool     // The database has a store.
	mark     marker   // It is what an interrupted restore has left.
	cleanups []func() // Close calls them, the last one first.
}

// PrepareRestore unpacks an archive into a scratch folder in the state directory, and checks it and its destination.
// It changes nothing else, and an overlord may run meanwhile. The caller closes the result.
func PrepareRestore(ctx context.Context, opt RestoreOptions) (_ *Restore, err error) {
	r := &Restore{To: opt}
	defer func() {
		if err != nil {
			r.Close()
		}
	}()
	r.unpacked, err = opt.unpack(ctx, func(a *archiveReader) (string, error) { return r.makeScratch(ctx, a) })
	if err != nil {
		return nil, err
	}
	r.Summary = r.unpacked.Summary
	if r.mark, r.Begun, err = readMarker(r.To.State); err != nil {
		return nil, err
	}
	if err := r.chooseStore(); err != nil {
		return nil, err
	}
	if err := r.prepareConfig(); err != nil {
		return nil, err
	}
	if err := errors.Join(r.checkHost(), r.checkDatabase(ctx)); err != nil {
		return nil, err
	}
	return r, nil
}

// Close removes the scratch folder, and the state directory if it was made in vain.
func (r *Restore) Close() {
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
	r.cleanups = nil
}

// makeScratch makes the state directory if it is missing, and a scratch folder in it. Files can then be renamed into
// place, even if the directory is a mount point.
func (r *Restore) makeScratch(ctx context.Context, a *archiveReader) (string, error) {
	r.To.State = cmp.Or(r.To.State, a.State)
	var missing []string
	for dir := r.To.State; !exists(dir); dir = filepath.Dir(dir) {
		missing = append(missing, dir)
	}
	r.cleanups = append(r.cleanups, func() {
		for _, dir := range missing {
			_ = os.Remove(dir) // fails once something is restored there
		}
	})
	if err := os.MkdirAll(r.To.State, 0o700); err != nil {
		return "", err
	}
	release, err := takeTurn(ctx, r.To.State, func() { r.To.Note("waiting for another backup or restore") })
	if err != nil {
		return "", err
	}
	scratch, err := makeScratch(r.To.State, "restore")
	r.cleanups = append(r.cleanups, release, func() { removeScratch(scratch) })
	if err != nil {
		return "", err
	}
	// Only the margin of a store that is there can stand in the way of a restore.
	if free, _, ok := diskfree.Of(scratch); ok && free < a.room() || exists(filepath.Join(r.To.State, statedir.Store)) {
		return scratch, checkRoom(r.To.State, a.room())
	}
	return scratch, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// chooseStore sets To.Store and database.
func (r *Restore) chooseStore() error {
	if !r.To.SQLite {
		r.To.Store = cmp.Or(r.To.Store, r.Store)
	}
	switch {
	case r.To.Store == "" && r.Role == RoleStandby:
		return errors.New("the backup is of a standby host, which does not have the root key and requires " +
			"PostgreSQL; " +
			"for SQLite, restore a backup of the first host")
	case r.To.Store == "" && (r.To.KeepStore || r.To.ReplaceStore):
		return errors.New("--keep-store and --replace-store apply only to PostgreSQL, but this store is a SQLite file")
	}
	lacking := make(map[string]string)
	for parameter, file := range r.StoreFiles {
		if !exists(file) {
			lacking[parameter] = filepath.Join(r.unpacked.dir, belowFiles, file)
		}
	}
	if r.To.Store != r.Store { // another URL names its own files
		for parameter := range pgurl.FilesOf(r.To.Store) {
			delete(lacking, parameter)
		}
	}
	r.database = pgurl.WithFiles(r.To.Store, lacking)
	if r.database == "" {
		return nil
	}
	return pgurl.CheckURL(r.database)
}

// prepareConfig chooses the place of the configuration, and makes the unpacked one name the new state and store.
func (r *Restore) prepareConfig() error {
	switch {
	case r.To.Config != "":
	case r.To.State == r.State && r.Config != "":
		r.To.Config = r.Config
	case r.To.State == settings.DefaultState:
		r.To.Config = settings.DefaultConfig
	default:
		r.To.Config = filepath.Join(r.To.State, entryConfig)
	}
	keys := []setup.Key{{Name: "store", Value: r.To.Store, Replace: true, Remove: r.To.Store == ""}}
	if filepath.Clean(cmp.Or(r.unpacked.config.State, settings.DefaultState)) != r.To.State {
		keys = append(keys, setup.Key{Name: "state", Value: r.To.State, Replace: true})
	}
	if r.To.Store == "" && r.unpacked.config.Join != "" { // the host has had the root key since it joined
		for _, name := range []string{"join", "pin", "token_file"} {
			keys = append(keys, setup.Key{Name: name, Remove: true})
		}
	}
	path := filepath.Join(r.unpacked.dir, entryConfig)
	file, err := setup.Configure[settings.Config](path, keys...)
	if err != nil && unfoldYAML(path) == nil { // Nobody can edit the file inside the archive.
		file, err = setup.Configure[settings.Config](path, keys...)
	}
	if err != nil {
		return fmt.Errorf("update the restored configuration: %w", err)
	}
	return file.Save(func(string, ...any) {})
}

// unfoldYAML writes a file again with one key on each line, so that keys can be added. Its comments are lost.
func unfoldYAML(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var keys map[string]yaml.Node
	if err := yaml.Unmarshal(text, &keys); err != nil {
		return err
	}
	if text = nil; len(keys) > 0 {
		if text, err = yaml.Marshal(keys); err != nil {
			return err
		}
	}
	return os.WriteFile(path, text, 0o600)
}

// checkHost refuses to replace anything on this host without permission.
func (r *Restore) checkHost() error {
	old, err := r.listOldState(false)
	if err != nil {
		return err
	}
	var differing, revived []string
	// Files outside the state directory are shared with the original overlord, which may have deleted a hook since.
	isBeside := r.To.State != r.State && exists(filepath.Join(r.State, keysDir))
	for _, it := range r.listItems() {
		switch differs, err := it.isBlocked(); {
		case err != nil:
			return err
		case differs:
			differing = append(differing, it.to)
		case isBeside && strings.HasPrefix(it.Name, belowFiles) && !exists(it.to):
			revived = append(revived, it.to)
		}
	}
	const advice = "add --replace, which moves the old files aside"
	switch {
	case r.To.Replace || r.Begun:
	case slices.Contains(old, keysDir) || slices.Contains(old, statedir.Store):
		return fmt.Errorf("%s already contains an overlord's state; to restore over it, stop that overlord if it "+
			"is running, and %s", r.To.State, advice)
	case len(old) > 0:
		return fmt.Errorf("%s is not empty: it contains %s; to restore there, %s", r.To.State, someOf(old), advice)
	case len(revived) > 0:
		return fmt.Errorf("the restore would also affect the overlord in %s: it recreates %s, which that overlord "+
			"runs if it is a hook; to test the backup, restore on another host; to continue anyway, add --replace",
			r.State, someOf(revived))
	case len(differing) > 0:
		return fmt.Errorf("this host has different versions of %s; to use those from the backup, %s",
			someOf(differing), advice)
	}
	return nil
}

func someOf(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// checkDatabase decides what becomes of a PostgreSQL database. Other hosts may be using it, so it goes back in time
// only on request.
func (r *Restore) checkDatabase(ctx context.Context) error {
	if r.database == "" {
		return nil
	}
	name := store.NameOf(r.database)
	source, err := snapshot.OpenSource(ctx, r.database)
	if err != nil {
		return fmt.Errorf("%w; if its password has changed since the backup, put the current one into the password "+
			"file first; otherwise create the database, or choose another with --store URL or --sqlite", err)
	}
	defer source.Close()
	logID, err := source.LogID(ctx)
	if err != nil {
		return fmt.Errorf("read %s: %w; choose an empty one with --store URL", name, err)
	}
	r.occupied = logID != ""
	if r.mark.Database == name && !r.To.KeepStore { // the interrupted restore may have filled it
		r.To.ReplaceStore = true
	}
	if r.Role == RoleStandby && r.occupied && !r.To.ReplaceStore {
		r.To.KeepStore = true
	}
	switch {
	case r.To.KeepStore && !r.occupied:
		return fmt.Errorf("%s is empty, so there is no store to keep; omit --keep-store", name)
	case r.To.KeepStore && logID != r.unpacked.logID:
		return fmt.Errorf("%s contains the store of another overlord; specify the correct database with --store URL",
			name)
	case r.occupied && !r.To.KeepStore && !r.To.ReplaceStore:
		return fmt.Errorf("%s already contains a store; add --keep-store to restore only this host, "+
			"or --replace-store to move that store aside and restore the one from the backup", name)
	}
	return nil
}
