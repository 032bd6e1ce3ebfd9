package perceussite

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"

	"dominion/internal/sys/fileop"
)

// Outcome says what a copy does with a file or capsule.
type Outcome int

// The outcomes of a copy.
const (
	Copied Outcome = iota
	Same           // the new state directory has it already
	Kept           // the new state directory has another one of that name
	Newer          // an earlier import copied it, and it has been changed or removed since
)

// Target is a new state directory.
type Target struct {
	Dir     string
	Replace bool // overwrite files that differ
	DryRun  bool // only report the outcomes
}

// CopyFiles copies files, and returns the outcome for each. A file appears whole or not at all.
func (t Target) CopyFiles(ctx context.Context, files []File) ([]Outcome, error) {
	outcomes := make([]Outcome, len(files))
	root, err := os.OpenRoot(t.Dir)
	if t.DryRun && errors.Is(err, fs.ErrNotExist) {
		return outcomes, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for i, f := range files {
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		info, err := root.Lstat(f.Name)
		switch {
		case err != nil:
		case sameFile(root, f, info):
			outcomes[i] = Same
		case !t.Replace || info.IsDir():
			outcomes[i] = Kept
		}
		if outcomes[i] == Copied && !t.DryRun {
			if err := put(root, f); err != nil {
				return nil, fmt.Errorf("copy %s: %w", f.Name, err)
			}
		}
	}
	return outcomes, nil
}

func sameFile(root *os.Root, f File, info fs.FileInfo) bool {
	switch {
	case f.Link != "":
		link, _ := root.Readlink(f.Name) // empty for any other file
		return link == f.Link
	case f.Mode.IsDir():
		return info.IsDir()
	case !info.Mode().IsRegular() || info.Mode()&0o111 != f.Mode&0o111:
		return false
	}
	old := digest(os.Open(f.From))
	return old != nil && bytes.Equal(old, digest(root.Open(f.Name)))
}

// digest hashes and closes an opened file. It returns nil after an error.
func digest(f *os.File, err error) []byte {
	if err != nil {
		return nil
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return nil
	}
	return h.Sum(nil)
}

func put(root *os.Root, f File) error {
	switch {
	case f.Mode.IsDir():
		return root.MkdirAll(f.Name, f.Mode.Perm())
	case f.Link != "":
		return putLink(root, f)
	}
	in, err := os.Open(f.From)
	if err != nil {
		return err
	}
	defer in.Close()
	return fileop.File{Root: root, Name: f.Name, Mode: f.Mode}.Stream(func(out *os.File) error {
		_, err := io.Copy(out, in)
		return err
	})
}

func putLink(root *os.Root, f File) error {
	draft := path.Join(path.Dir(f.Name), ".new-"+rand.Text()) // a hidden file never runs
	if err := root.Symlink(f.Link, draft); err != nil {
		return err
	}
	if err := root.Rename(draft, f.Name); err != nil {
		return errors.Join(err, root.Remove(draft))
	}
	return nil
}

// HasCapsule reports whether the new state directory has a capsule of this name.
func (t Target) HasCapsule(name string) bool {
	_, err := os.Lstat(filepath.Join(t.Dir, capsules, name))
	return err == nil
}

// CompareCapsule returns the files directly in a capsule, such as its settings and its image, that the capsule of
// the same name in the new state directory lacks.
func (t Target) CompareCapsule(ctx context.Context, c Capsule) (differing []string, err error) {
	entries, err := os.ReadDir(c.From)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		name := path.Join(capsules, c.Name, e.Name())
		old := digest(os.Open(filepath.Join(c.From, e.Name())))
		if old == nil || !bytes.Equal(old, digest(os.Open(filepath.Join(t.Dir, name)))) {
			differing = append(differing, name)
		}
	}
	return differing, context.Cause(ctx)
}

// CopyCapsule copies a capsule, which appears when it is complete. Nodes may mount its rootfs by NFS, so cp -a
// keeps owners, devices, hard links and extended attributes. It skips file systems that are mounted inside.
func (t Target) CopyCapsule(ctx context.Context, c Capsule) error {
	dir := filepath.Join(t.Dir, capsules)
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // nodes may read all of it
		return err
	}
	draft := filepath.Join(dir, ".new-"+rand.Text())
	out, err := exec.CommandContext(ctx, "cp", "-a", "-x", "--", c.From, draft).CombinedOutput() //nolint:gosec // two paths, and no shell
	if err == nil {
		err = os.Rename(draft, filepath.Join(dir, c.Name))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("copy the capsule %s: %w: %.500s", c.Name, err, bytes.TrimSpace(out)), os.RemoveAll(draft))
	}
	return nil
}
