package backuparchive

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/snapshot"
	"dominion/internal/sys/fileop"
	"dominion/internal/trust/pki"
)

// Options say what Make backs up, and where to.
type Options struct {
	State      string          // Required. It is the absolute path of the state directory.
	Config     string          // It overrides the configuration file that the overlord last started with.
	Store      string          // It overrides the URL that the overlord last started with.
	File       string          // It is the archive's absolute path. Empty means the next daily one.
	Output     io.Writer       // Output gets the archive if it is set. File then only names it in messages.
	Recipients []age.Recipient // They add to the keys of the configuration. With any, the archive is encrypted.
	Root       string          // Root is as in settings.Config.
	Capsules   bool
	Version    string                           // It is the version of this program.
	Progress   snapshot.Progress                // Required.
	Note       func(format string, args ...any) // Required. It gets the messages for the user.
}

// Made describes a new archive.
type Made struct {
	Summary
	Size    int64    `json:"size"`
	SHA256  string   `json:"sha256"`
	Removed []string `json:"removed,omitempty"` // They are the daily archives that had become too old.
}

// Make writes an archive of a running or stopped overlord, and records the attempt for dominion status. A file
// appears whole or not at all. If the audit log does not verify, Make returns both the archive and an error.
func Make(ctx context.Context, opt Options) (*Made, error) {
	dir, err := openState(opt.State)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if opt.File != "" && opt.Output == nil { // a mistake in the command is no attempt
		if err := checkDestination(opt.File, opt.State); err != nil {
			return nil, err
		}
	}
	release, err := takeTurn(ctx, opt.State, func() { opt.Note("waiting for another backup or restore") })
	if err != nil {
		return nil, err
	}
	defer release()
	if has(dir, backupstatus.FileRestoring) {
		return nil, fmt.Errorf("a restore into %s was interrupted; run the same dominion restore again", opt.State)
	}
	made, err := (&maker{Options: opt, dir: dir}).run(ctx)
	if ctx.Err() != nil && made == nil {
		return nil, err
	}
	h, _ := backupstatus.ReadHistory(dir) // a damaged one is replaced
	if err == nil {
		h.Made, h.File, h.SameDisk = made.Time, made.File, onSameDisk(made.File, opt.State)
	}
	h.NoteAttempt(err, opt.File == "")
	if err := h.Save(dir); err != nil {
		opt.Note("cannot record this backup attempt, so dominion status will not show it: %v", err)
	}
	return made, err
}

func openState(state string) (*pki.Dir, error) {
	switch _, err := os.Stat(filepath.Join(state, statedir.TLSCert)); {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("only root and the overlord's user may read %s; run this with sudo", state)
	case err != nil:
		return nil, fmt.Errorf("no overlord has run in %s; run this on the overlord's host, or specify its state "+
			"directory with --state", state)
	}
	return pki.OpenDir(state)
}

// checkDestination refuses a path at which an archive would do harm. It may replace an earlier archive.
func checkDestination(file, state string) error {
	folder, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err != nil {
		return fmt.Errorf("cannot access the directory of %s: %w", file, fileop.Cause(err))
	}
	if own, err := filepath.EvalSymlinks(state); err == nil && isWithin(folder, own) {
		return fmt.Errorf("%s is inside the state directory and would be lost with it; choose another location", file)
	}
	info, err := os.Lstat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file; specify the path of the archive file", file)
	case info.Size() == 0:
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := openArchive(f, nil); errors.Is(err, ErrArchive) {
		return fmt.Errorf("%s exists and is not a backup, so it is not replaced; choose another name", file)
	}
	return nil
}

// A maker is one run of Make.
type maker struct {
	Options
	dir    *pki.Dir
	cfg    settings.Config
	places backupstatus.Places
	keys   keys
	made   Made
}

func (mk *maker) run(ctx context.Context) (_ *Made, err error) {
	if err := mk.findPlaces(); err != nil {
		return nil, err
	}
	if mk.keys, err = readKeys(mk.dir); err != nil {
		return nil, fmt.Errorf("check the keys: %w", err)
	}
	host, _ := os.Hostname() // it is only shown
	mk.made.Manifest = Manifest{
		Format: format, Version: mk.Version, Time: time.Now().UTC().Truncate(time.Second), Host: host,
		Identity: mk.keys.Identity, State: mk.State, Config: mk.places.Config,
		Store: mk.places.Store, StoreFiles: mk.places.StoreFiles, Paths: []string{}, LeftOut: []Omission{},
	}
	if err := mk.addRecipients(); err != nil {
		return nil, err
	}
	var daily *series
	if mk.File == "" {
		if daily, err = mk.planDaily(); err != nil {
			return nil, err
		}
	}
	if err := mk.write(ctx); err != nil {
		return nil, err
	}
	if p := mk.made.AuditProblem; p != "" {
		return &mk.made, fmt.Errorf("%s was written, but its audit log fails verification: %s; "+
			"keep the older backups, and see: dominion audit verify", mk.File, p)
	}
	if daily != nil {
		mk.made.Removed, err = daily.prune(mk.File)
	}
	return &mk.made, err
}

// addRecipients adds the keys of the configuration. It refuses a name that promises encryption if there is no key.
func (mk *maker) addRecipients() error {
	keys := mk.cfg.Backup.ListKeys()
	for i, key := range keys {
		if !isPublicKey(key) && !isPrivateKey(key) {
			keys[i] = mk.places.Abs(key)
		}
	}
	recipients, err := ParseRecipients(keys)
	if err != nil {
		return fmt.Errorf("backup: to_keys: %w", err)
	}

	mk.Recipients = append(recipients, mk.Recipients...)
	if len(mk.Recipients) == 0 && strings.EqualFold(filepath.Ext(mk.File), ".age") {
		return fmt.Errorf("%s ends in .age, but there is no key to encrypt it with; add --to-key, or set "+
			"backup.to_keys in overlord.yaml", mk.File)
	}
	return nil
}

// findPlaces reads the configuration, and chooses the store.
func (mk *maker) findPlaces() error {
	p, recorded, err := backupstatus.ReadPlaces(mk.dir)
	if err != nil {
		return err
	}
	if mk.Config != "" {
		p.Config = mk.Config
	}
	if p.Config == "" && !recorded && StateOfDefaultConfig(mk.Root) == mk.State {
		if _, err := os.Stat(mk.Root + settings.DefaultConfig); err == nil {
			p.Config = mk.Root + settings.DefaultConfig
		}
	}
	if p.Config != "" {
		if mk.cfg, err = settings.LoadConfig(p.Config); err != nil {
			return fmt.Errorf("%w; correct the file, or specify another with --config", err)
		}
	}
	switch {
	case mk.Store != "":
		p.Store, p.StoreFiles = mk.Store, pgurl.FilesOf(mk.Store)
	case !recorded:
		p.Store, p.StoreFiles = mk.cfg.Store, pgurl.FilesOf(mk.cfg.Store)
	}
	for parameter, file := range p.StoreFiles {
		if _, err := os.Stat(file); err != nil {
			delete(p.StoreFiles, parameter)
		}
	}
	mk.cfg.Root = mk.Root
	mk.places, mk.cfg.State, mk.cfg.Store = p, mk.State, pgurl.WithFiles(p.Store, p.StoreFiles)
	return nil
}

// StateOfDefaultConfig returns the state directory of the overlord that the service runs. root is as in
// settings.Config.
func StateOfDefaultConfig(root string) string {
	if cfg, err := settings.LoadConfig(root + settings.DefaultConfig); err == nil && cfg.State != "" {
		return backupstatus.Places{}.Abs(cfg.State)
	}
	return root + settings.DefaultState
}

// tag tells this overlord on this host from all others that may write to one folder.
func (mk *maker) tag() string {
	sum := sha256.Sum256([]byte(mk.keys.Pin + " " + mk.keys.Name + " " + mk.made.Host))
	return hex.EncodeToString(sum[:4])
}

// write makes the archive in a scratch folder beside its place, and renames it. An archive for Output has its
// scratch folder in the state directory.
func (mk *maker) write(ctx context.Context) error {
	folder := filepath.Dir(mk.File)
	if mk.Output != nil {
		folder = mk.State
	}
	beside, err := makeScratch(folder, mk.tag())
	if err != nil {
		return fmt.Errorf("write to %s: %w", folder, fileop.Cause(err))
	}
	defer removeScratch(beside)
	defer removeScratch(filepath.Join(mk.State, scratchPrefix+"store"))
	stored, err := mk.copyStore(ctx, beside)
	if err != nil {
		return err
	}
	// The keys come after the store, so that they are not older than what it has.
	entries, err := listFiles(&mk.made.Manifest, mk.cfg, mk.places, mk.Capsules)
	if err != nil {
		return fmt.Errorf("list the overlord's files: %w", err)
	}

	digest, size := sha256.New(), new(byteCounter)
	pack := func(w io.Writer) error {
		w = io.MultiWriter(w, digest, size)
		err := writeArchive(ctx, w, &mk.made.Manifest, append(entries, stored...), mk.Recipients, mk.Progress)
		if err != nil {
			return fmt.Errorf("write %s: %w", mk.File, err)
		}
		return nil
	}
	if mk.Output != nil {
		err = pack(mk.Output)
	} else {
		archive := fileop.File{Name: mk.File, Mode: 0o600, DraftPrefix: filepath.Base(beside) + "/archive-"}
		err = archive.Stream(func(f *os.File) error { return pack(roomWriter{f, folder}) })
	}
	if err != nil {
		return err
	}

	mk.made.Size = size.bytes
	mk.made.File, mk.made.Encrypted = mk.File, len(mk.Recipients) > 0
	mk.made.SHA256 = hex.EncodeToString(digest.Sum(nil))
	return nil
}

// A byteCounter counts the bytes that are written to it.
type byteCounter struct{ bytes int64 }

// Write implements io.Writer.
func (c *byteCounter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return len(p), nil
}

// copyStore takes and verifies a snapshot, and returns its entry and that of its checkpoint.
func (mk *maker) copyStore(ctx context.Context, beside string) ([]entry, error) {
	checkpoint, err := storage.ReadCheckpoint(mk.dir) // read first, so that it cannot be ahead of the snapshot
	if err != nil {
		return nil, err
	}
	path, err := mk.takeSnapshot(ctx, beside)
	if err != nil {
		return nil, err
	}
	c, err := mk.keys.inspectStore(ctx, path, checkpoint, mk.Progress)
	if err != nil {
		return nil, err
	}
	mk.made.count(c)
	if c.Log.Problem != nil {
		mk.made.AuditProblem = c.Log.Problem.What
	} else if c.Checkpoint != nil {
		checkpoint = c.Checkpoint
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	h := tar.Header{Name: entryStore, Typeflag: tar.TypeReg, Mode: 0o600, Size: info.Size(), ModTime: mk.made.Time}
	entries := []entry{{Header: h, path: path}}
	if checkpoint != nil {
		entries = append(entries, fileEntry(belowState+statedir.Checkpoint, checkpoint, &mk.made.Manifest))
	}
	return entries, nil
}

// takeSnapshot copies the store to a scratch folder with enough room, and returns the file.
func (mk *maker) takeSnapshot(ctx context.Context, beside string) (string, error) {
	source, err := snapshot.OpenSource(ctx, mk.cfg.StoreAddress())
	if err != nil {
		return "", err
	}
	defer source.Close()
	size, err := source.Size(ctx)
	if err != nil {
		return "", fmt.Errorf("get the size of the store: %w", err)
	}
	scratch, err := makeScratch(mk.State, "store")
	if err == nil {
		err = checkRoom(mk.State, size)
	}
	if err != nil && len(mk.Recipients) == 0 { // the disk of an encrypted archive must not see the plain store
		scratch, err = beside, checkRoom(filepath.Dir(beside), size)
	}
	if err != nil {
		return "", fmt.Errorf("copy the store: %w", err)
	}
	path := filepath.Join(scratch, statedir.Store)
	show := func() {
		if info, err := os.Stat(path); err == nil && mk.places.Store == "" { // SQLite reports nothing while it copies
			mk.Progress(min(info.Size(), size), size, "bytes copied")
		}
	}
	return path, watchRoom(ctx, filepath.Dir(scratch), show, func(ctx context.Context) error {
		others, err := source.Snapshot(ctx, path, mk.made.Time, mk.Progress)
		for _, table := range others {
			mk.made.LeftOut = append(mk.made.LeftOut, Omission{"table " + table, "it is not one of Dominion's tables"})
		}
		return err
	})
}
