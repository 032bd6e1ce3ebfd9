package backuparchive

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// stampLayout is the form of a time in the name of a file.
const stampLayout = "20060102T150405Z"

// A series is the daily archives of one overlord on one host.
type series struct {
	dir    string
	prefix string // It begins their names.
	keep   int
}

// planDaily takes the archive's place and options from the configuration.
func (mk *maker) planDaily() (*series, error) {
	c, err := mk.cfg.Backup.WithDefaults()
	if err != nil {
		return nil, err
	}
	mk.Capsules = mk.Capsules || c.Capsules
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	s := &series{dir: c.Dir, prefix: fmt.Sprintf("%.100s-%s-", mk.keys.Name, mk.tag()), keep: c.Keep}
	mk.File = filepath.Join(s.dir, s.prefix+mk.made.Time.Format(stampLayout)+".tar.gz")
	if len(mk.Recipients) > 0 {
		mk.File += ".age"
	}
	return s, checkDestination(mk.File, mk.State)
}

// prune removes the oldest archives of the series, and returns them. newest stays even if the clock was set back.
func (s *series) prune(newest string) (removed []string, err error) {
	all, err := os.ReadDir(s.dir) // sorted by name, and so by time
	if err != nil {
		return nil, err
	}
	own := regexp.MustCompile(`^` + regexp.QuoteMeta(s.prefix) + `\d{8}T\d{6}Z\.tar\.gz(\.age)?$`)
	older := slices.DeleteFunc(all, func(f os.DirEntry) bool {
		return !f.Type().IsRegular() || !own.MatchString(f.Name()) || f.Name() == filepath.Base(newest)
	})
	for _, f := range older[:max(len(older)+1-s.keep, 0)] {
		path := filepath.Join(s.dir, f.Name())
		if err := os.Remove(path); err != nil {
			return removed, fmt.Errorf("%s was written, but an old backup could not be removed: %w", newest, err)
		}
		removed = append(removed, path)
	}
	return removed, nil
}
