package backuparchive

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/policy"
)

// An item is an entry of an archive with its place on this host.
type item struct {
	*tar.Header
	from, to string
	yields   bool // A file that is there is newer, and stays.
}

// listItems returns what the restore writes. Links come last, so that nothing is written through one of them.
func (r *Restore) listItems() []item {
	var items, links []item
	credentials := slices.Collect(maps.Values(r.StoreFiles))
	headers := r.unpacked.headers
	if r.Config == "" {
		made := &tar.Header{Name: entryConfig, Typeflag: tar.TypeReg, Mode: 0o644, ModTime: r.Time}
		headers = append(slices.Clip(headers), made)
	}
	for _, h := range headers {
		it := item{Header: h, from: filepath.Join(r.unpacked.dir, h.Name)} //nolint:gosec // see checkEntry
		switch name, inState := strings.CutPrefix(h.Name, belowState); {
		case h.Name == entryConfig:
			it.to = r.To.Config
		case !inState:
			it.to = "/" + strings.TrimPrefix(h.Name, belowFiles)
			it.yields = slices.Contains(credentials, it.to)
		case name == statedir.Store && r.To.Store != "", filepath.Join(r.To.State, name) == r.To.Config:
			continue
		default:
			it.to = filepath.Join(r.To.State, name)
			it.yields = isWithin(name, statedir.Agent) || name == fileRevocations || name == statedir.Checkpoint
		}
		if r.isPolicy(h.Name) {
			it.yields = it.hasNewerPolicy()
		}
		if h.Typeflag == tar.TypeSymlink {
			links = append(links, it)
		} else {
			items = append(items, it)
		}
	}
	return append(items, links...)
}

// isPolicy reports whether an entry of the archive is the overlord's policy.
func (r *Restore) isPolicy(entry string) bool {
	isConfigured := r.Policy != "" && entry == belowFiles+r.Policy[1:]
	return isConfigured || entry == belowState+statedir.Policy
}

// hasNewerPolicy reports whether a valid policy is at the item's place, and is not older than the item.
func (it item) hasNewerPolicy() bool {
	p, _ := policy.Load(it.to) // The archive replaces a file that is damaged.
	info, err := os.Stat(it.to)
	return p != nil && err == nil && info.ModTime().After(it.ModTime.Add(-time.Second)) // tar rounds times.
}

// isBlocked reports whether something else is at the item's place. That is an error if a restore cannot move it.
func (it item) isBlocked() (bool, error) {
	if !exists(it.to) || it.yields {
		return false, nil
	}
	if to, err := os.Readlink(it.to); err == nil && it.Typeflag == tar.TypeSymlink {
		return to != it.Linkname, nil
	}
	info, err := os.Stat(it.to)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a dangling link
		return true, nil
	case err != nil:
		return false, err
	case info.IsDir() && it.Typeflag == tar.TypeDir:
		return false, nil
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("cannot restore %s: the path exists and is not a regular file; move it elsewhere",
			it.to)
	case it.Typeflag != tar.TypeReg, it.Name == entryStore:
		return true, nil
	}
	old, err := digestOf(it.to)
	if err != nil {
		return false, err
	}
	restored, err := digestOf(it.from)
	return !bytes.Equal(old, restored) || int64(info.Mode().Perm())&0o100 != it.Mode&0o100, err
}

func digestOf(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	digest := sha256.New()
	_, err = io.Copy(digest, f)
	return digest.Sum(nil), err
}

// installItems puts every item in its place and on the disk. What it replaces goes to aside.
func (r *Restore) installItems(ctx context.Context, aside string) error {
	items, folders := r.listItems(), make(map[string]bool)
	for i, it := range items {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		keep := filepath.Join(aside, belowFiles, it.to)
		if name, inState := strings.CutPrefix(it.to, r.To.State+"/"); inState {
			keep = filepath.Join(aside, name)
		}
		if err := it.install(keep); err != nil {
			return fmt.Errorf("restore %s: %w", it.to, err)
		}
		for dir := filepath.Dir(it.to); !folders[dir]; dir = filepath.Dir(dir) {
			folders[dir] = true
		}
		r.To.Progress(int64(i+1), int64(len(items)), "files restored")
	}
	for dir := range folders {
		if err := fileop.SyncDir(os.Open, dir); err != nil && isWithin(dir, r.To.State) {
			return err // other folders may lie on a file system that cannot sync them
		}
	}
	return nil
}

// install puts the item in its place. It first copies what is there to keep, if that differs.
func (it item) install(keep string) error {
	switch blocked, err := it.isBlocked(); {
	case err != nil:
		return err
	case blocked:
		if err := setAside(it.to, keep); err != nil {
			return err
		}
	case exists(it.to):
		return nil
	}
	inState, above := strings.HasPrefix(it.Name, belowState), fs.FileMode(0o755)
	if inState {
		above = 0o700
	}
	if err := place.MkdirAll(filepath.Dir(it.to), above); err != nil {
		return err
	}
	mode := fs.FileMode(it.Mode)
	switch {
	case it.Typeflag == tar.TypeSymlink:
		return os.Symlink(it.Linkname, it.to)
	case it.Typeflag == tar.TypeDir:
		return errors.Join(place.MkdirAll(it.to, 0o700), os.Chmod(it.to, mode|0o700))
	case inState && syncFile(it.from, mode) == nil && os.Rename(it.from, it.to) == nil: // needs no second copy
		return os.Chtimes(it.to, it.ModTime, it.ModTime)
	}
	return copyFile(it.from, it.to, place.As{Mode: &mode, ModTime: &it.ModTime, Fresh: true})
}

// findMissing returns what the restored programs and links need, and this host lacks. A hook that cannot start would
// otherwise be noticed only when its alert does not come.
func (r *Restore) findMissing() (missing []Omission) {
	for _, it := range r.listItems() {
		needs := []string{it.to}
		if it.Typeflag == tar.TypeReg && it.Mode&0o100 != 0 && strings.HasPrefix(it.Name, belowFiles) {
			needs = readPrograms(it.to)
		}
		for _, path := range needs {
			if _, err := os.Stat(path); path != "" && errors.Is(err, fs.ErrNotExist) {
				missing = append(missing, Omission{cmp.Or(it.Linkname, path), it.to + " needs it"})
			}
		}
	}
	return missing
}

// scriptHead matches a script's interpreter, and the program that a script of dominion alert add runs.
var scriptHead = lazyregexp.New(`^#! *(/\S+).*\n(?:exec '?(/[^\s']+)'? hook send )?`)

// readPrograms returns the programs that the head of a script names. Some may be empty.
func readPrograms(script string) []string {
	f, err := os.Open(script)
	if err != nil {
		return nil
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 1024)) // a file that was just written
	m := scriptHead().FindStringSubmatch(string(head))
	return m[min(1, len(m)):]
}

// setAside moves a file or a link, perhaps to another disk.
func setAside(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if target, notLink := os.Readlink(from); notLink == nil {
		err = os.Symlink(target, to)
	} else {
		err = copyFile(from, to, place.As{Mode: new(info.Mode().Perm()), ModTime: new(info.ModTime()), New: true})
	}
	if err != nil {
		return err
	}
	return os.Remove(from)
}

func syncFile(path string, mode fs.FileMode) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(mode), f.Sync(), f.Close())
}

// copyFile makes a copy that appears whole, and is on the disk.
func copyFile(from, to string, as place.As) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	p, err := place.Open(to)
	if err != nil {
		return err
	}
	defer p.Close()
	d, err := p.Create()
	if err != nil {
		return err
	}
	defer d.Discard()
	if _, err := io.Copy(d.File, f); err != nil {
		return err
	}
	return d.Commit(as)
}
