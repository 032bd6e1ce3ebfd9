package backuparchive

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/text/lazyregexp"
)

// stampShape matches a time in stampLayout.
var stampShape = lazyregexp.New(`\d{8}T\d{6}Z`)

// Found is a file that begins like an archive.
type Found struct {
	File      string    `json:"file"`
	Time      time.Time `json:"time"` // Time is when the archive was made: see findTime.
	Size      int64     `json:"size"`
	Encrypted bool      `json:"encrypted"`

	written time.Time // written orders the archives of one second.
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
	if last, err := backupstatus.ReadHistory(dir); err == nil && filepath.IsAbs(last.File) { // a pipe has no folder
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

	slices.SortStableFunc(archives, func(a, b Found) int {
		return cmp.Or(a.Time.Compare(b.Time), a.written.Compare(b.written))
	})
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

	archive, err := openArchive(f, nil)
	found := Found{
		File: file, Time: findTime(archive, info).UTC(), Size: info.Size(), Encrypted: errors.Is(err, ErrEncrypted),
		written: info.ModTime(),
	}
	return found, !errors.Is(err, ErrArchive), nil
}

// findTime returns when an archive was made. An encrypted one is nil, and only its name can tell. The time of the file
// comes last, because copying changes it.
func findTime(archive *archiveReader, file fs.FileInfo) time.Time {
	if archive != nil && !archive.Time.IsZero() {
		return archive.Time
	}
	if named, err := time.Parse(stampLayout, stampShape().FindString(file.Name())); err == nil {
		return named
	}
	return file.ModTime()
}
