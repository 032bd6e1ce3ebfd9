package boot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteFiles writes the initramfs, and the kernel if it has a name. After an error both files have their
// old content. The notes are for the user.
func (p Pair) WriteFiles(ctx context.Context, initramfs, kernel string) (notes []string, err error) {
	second, err := stageFile(initramfs, p.Initramfs)
	if err != nil {
		return nil, err
	}
	defer second.discard()
	if kernel == "" {
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		return p.checkNeighbour(ctx, initramfs), second.commit()
	}
	first, err := stageFile(kernel, p.Kernel)
	if err != nil {
		return nil, err
	}
	defer first.discard()
	if first.name == second.name {
		return nil, fmt.Errorf("the kernel and the initramfs cannot both be %s", kernel)
	}
	undo, done, err := saveFile(kernel)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	if err := first.commit(); err != nil {
		return nil, err
	}
	if err := second.commit(); err != nil {
		return nil, errors.Join(err, undo())
	}
	return nil, nil
}

// checkNeighbour warns if the overlord would serve a new initramfs with a kernel of another version.
func (p Pair) checkNeighbour(ctx context.Context, initramfs string) []string {
	kernel := filepath.Join(filepath.Dir(initramfs), kernelFile)
	content, _ := readIfPresent(kernel) // without content there is no version
	if version, err := kernelVersion(ctx, content); err == nil && version != p.Version && filepath.Base(initramfs) == initramfsFile {
		return []string{fmt.Sprintf("%s is kernel %s and does not match the new initramfs; replace both with --copy-kernel %[1]s", kernel, version)}
	}
	return nil
}

// saveFile prepares to put a file back as it is now. The caller calls done in any case.
func saveFile(name string) (undo func() error, done func(), err error) {
	content, err := readIfPresent(name)
	if err != nil {
		return nil, nil, err
	}
	if content == nil {
		return func() error { return os.Remove(name) }, func() {}, nil
	}
	saved, err := stageFile(name, content)
	return saved.commit, saved.discard, err
}

// stagedFile is the new content of a file, complete on disk under a temporary name.
type stagedFile struct{ temp, name string }

func stageFile(name string, content []byte) (stagedFile, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return stagedFile{}, fmt.Errorf("write %s: it is not a regular file", name)
	}
	abs, err := filepath.Abs(name)
	if err != nil {
		return stagedFile{}, fmt.Errorf("write %s: %w", name, err)
	}
	f, err := os.CreateTemp(filepath.Dir(abs), ".new-*")
	if err != nil {
		return stagedFile{}, writeError(name, err)
	}
	s := stagedFile{f.Name(), abs}
	if _, err = f.Write(content); err == nil {
		err = errors.Join(f.Chmod(0o644), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		s.discard()
		return stagedFile{}, writeError(name, err)
	}
	return s, nil
}

// writeError leaves the temporary name out of an error.
func writeError(name string, err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	return fmt.Errorf("write %s: %w", name, err)
}

func (s stagedFile) commit() error { return os.Rename(s.temp, s.name) }

// discard removes the temporary file. After commit there is none.
func (s stagedFile) discard() { _ = os.Remove(s.temp) }

func replaceFile(name string, content []byte) error {
	s, err := stageFile(name, content)
	if err != nil {
		return err
	}
	defer s.discard()
	return s.commit()
}

func syncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
