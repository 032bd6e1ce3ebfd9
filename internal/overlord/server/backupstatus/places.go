// Package backupstatus is the running overlord's share of backups: it tells the command where its files are, reports
// the last attempt, puts each backup on the audit log, and keeps an unfinished restore from starting. Package
// backup makes and restores the archives.
package backupstatus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/store/pgurl"
	"dominion/internal/trust/pki"
)

// Files in the state directory. No archive has them.
const (
	FilePlaces    = "places"    // JSON: Places
	FileHistory   = "backups"   // JSON: History
	FileRestoring = "restoring" // It exists while a restore is unfinished.
)

// Places says where the overlord found its files at its last start. Flags and the environment have a say in that,
// so the configuration alone could lead a backup to a store that is no longer in use.
type Places struct {
	Dir        string            `json:"dir"`                   // The working directory resolves relative paths.
	Config     string            `json:"config,omitempty"`      // It is empty if no file was read.
	Policy     string            `json:"policy,omitempty"`      // It is empty for the file in the state directory.
	Store      string            `json:"store,omitempty"`       // It is a URL, or empty for SQLite.
	StoreFiles map[string]string `json:"store_files,omitempty"` // See pgurl.FilesOf.
}

// Abs resolves a path of the configuration as the overlord does. "" stays empty.
func (p Places) Abs(path string) string {
	switch {
	case path == "":
		return ""
	case filepath.IsAbs(path):
		return filepath.Clean(path)
	}
	return filepath.Join("/", p.Dir, path)
}

// ReadPlaces returns what the last start recorded. found is false if only an older program has run here.
func ReadPlaces(dir *pki.Dir) (p Places, found bool, err error) {
	found, err = readJSON(dir, FilePlaces, &p)
	return p, found, err
}

func readJSON(dir *pki.Dir, name string, to any) (found bool, err error) {
	b, err := dir.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := json.Unmarshal(b, to); err != nil {
		return false, fmt.Errorf("read %s: %w", filepath.Join(dir.Path(), name), err)
	}
	return true, nil
}

// Open refuses a state directory whose restore is unfinished, and records the overlord's places. The caller holds
// the directory's lock.
func Open(co *core.Core) error {
	if _, err := co.Dir.Root().Lstat(FileRestoring); err == nil {
		return fmt.Errorf("a restore into %s was interrupted; run the same dominion restore again", co.Dir.Path())
	}
	c := co.Config
	p := Places{Store: c.Store, StoreFiles: pgurl.FilesOf(c.Store)}
	p.Dir, _ = os.Getwd() // without one, no relative path works
	p.Config, p.Policy = p.Abs(c.File), p.Abs(c.Policy)
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if old, err := co.Dir.ReadFile(FilePlaces); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := co.Dir.WriteFile(FilePlaces, text); err != nil { // a full disk must not keep the overlord down
		co.Log.Warn("cannot save the overlord's paths; backups will use only those in the configuration file", "error",
			errors.Join(err, co.Dir.Remove(FilePlaces)))
	}
	return nil
}
