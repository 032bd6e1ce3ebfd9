package boot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"dominion/internal/sys/fileop"
	"dominion/internal/sys/selinux"
)

// WriteFiles writes the initramfs, and the kernel if it has a name. After an error both files have their
// old content. The notes are for the user.
func (p Pair) WriteFiles(ctx context.Context, initramfs, kernel string) (notes []string, err error) {
	second, err := stageFile(initramfs, p.Initramfs)
	if err != nil {
		return nil, err
	}
	defer second.Discard()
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
	defer first.Discard()
	if first.name == second.name {
		return nil, fmt.Errorf("the kernel and the initramfs cannot both be written to %s", kernel)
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
	if err != nil {
		return nil, nil, err
	}
	return saved.commit, saved.Discard, nil
}

// stagedFile is the new content of a file, complete on disk under a temporary name.
type stagedFile struct {
	*fileop.Draft
	name string // It is absolute.
}

func stageFile(name string, content []byte) (stagedFile, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return stagedFile{}, fmt.Errorf("write %s: it is not a regular file", name)
	}
	abs, err := filepath.Abs(name)
	if err != nil {
		return stagedFile{}, fmt.Errorf("write %s: %w", name, err)
	}
	draft, err := fileop.File{Name: name, Mode: 0o644, Label: selinux.LabelReplacement}.Stage(content)
	return stagedFile{draft, abs}, err
}

// commit fails only if the file keeps its old content, because callers then undo the other half of the pair.
func (s stagedFile) commit() error {
	if err := s.Rename(); err != nil {
		return err
	}
	_ = s.SyncDir() // The file is in place, whatever the disk says.
	return nil
}

func replaceFile(name string, content []byte) error {
	return fileop.File{Name: name, Mode: 0o644, Label: selinux.LabelReplacement}.Write(content)
}
