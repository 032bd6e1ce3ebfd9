package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dominion/internal/overlord/backups"
)

// Found is a file that begins like an archive.
type Found struct {
	File      string    `json:"file"`
	Time      time.Time `json:"time"` // Time is when the file was last written.
	Size      int64     `json:"size"`
	Encrypted bool      `json:"encrypted"`
}

// FindFolders returns the folders of an overlord's daily archives and of its last one, as far as they exist. It reads
// only State and Config of the options.
func FindFolders(opt Options) ([]string, error) {
	dir, err := openState(opt.State)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	mk := &maker{Options: opt, dir: dir}
	if err := mk.findPlaces(); err != nil {
		return nil, err
	}
	daily, err := mk.cfg.Backup.WithDefaults()
	if err != nil {
		return nil, err
	}

	folders := []string{filepath.Clean(daily.Dir)}
	if last, err := backups.ReadHistory(dir); err == nil && filepath.IsAbs(last.File) { // a pipe has no folder
		folders = append(folders, filepath.Dir(last.File))
	}
	return slices.DeleteFunc(slices.Compact(folders), func(folder string) bool {
		_, err := os.Stat(folder)
		return errors.Is(err, fs.ErrNotExist)
	}), nil
}

// FindArchives returns the archives in some folders, the oldest first.
func FindArchives(folders []string) (archives []Found, _ error) {
	for _, folder := range folders {
		entries, err := os.ReadDir(folder)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if !entry.Type().IsRegular() {
				continue
			}
			found, isArchive, err := probeArchive(filepath.Join(folder, entry.Name()))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			if isArchive {
				archives = append(archives, found)
			}
		}
	}

	slices.SortStableFunc(archives, func(a, b Found) int { return a.Time.Compare(b.Time) })
	return archives, nil
}

func probeArchive(file string) (_ Found, isArchive bool, _ error) {
	f, err := os.Open(file)
	if err != nil {
		return Found{}, false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return Found{}, false, err
	}

	_, err = openArchive(f, nil)
	found := Found{File: file, Time: info.ModTime().UTC(), Size: info.Size(), Encrypted: errors.Is(err, ErrEncrypted)}
	return found, !errors.Is(err, ErrArchive), nil
}
