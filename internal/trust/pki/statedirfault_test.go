package pki_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"dominion/internal/trust/pki"
)

func TestDirReportsWhatIsInAFilesPlace(t *testing.T) {
	t.Parallel()
	d := openDir(t)
	must(t, errors.Join(d.WriteFile("file", nil), d.WriteFile("folder/file", nil), d.WriteFile("huge", nil)))
	must(t, os.Truncate(filepath.Join(d.Path(), "huge"), 16<<20+1))
	below := filepath.Join(d.Path(), "file", "state")
	wantError(t, "OpenDir below a file", errorOf(pki.OpenDir(below)), syscall.ENOTDIR, "create state directory")
	wantError(t, "ReadFile of a folder", errorOf(d.ReadFile("folder")), syscall.EISDIR, "")
	wantError(t, "ReadFile of a huge file", errorOf(d.ReadFile("huge")), nil, "is larger than")
	wantError(t, "WriteFile below a file", d.WriteFile("file/below", nil), nil, "mkdirat file")
	wantError(t, "Remove of a full folder", d.Remove("folder"), syscall.ENOTEMPTY, "")
	wantError(t, "List of a file", errorOf(d.List("file")), syscall.ENOTDIR, "")
	wantError(t, "List below a file", errorOf(d.List("file/below")), syscall.ENOTDIR, "")
}

func TestKeyThatCannotBeStoredIsNotUsed(t *testing.T) {
	t.Parallel()
	d := openDir(t)
	must(t, os.Remove(d.Path()))
	wantError(t, "LoadOrCreateKey", errorOf(d.LoadOrCreateKey("key")), fs.ErrNotExist, "write ")
}

func TestLockFailsOnFoldersInItsWay(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]error{"lock/file": syscall.EISDIR, ".tmp-left/file": syscall.ENOTEMPTY} {
		d := openDir(t)
		must(t, d.WriteFile(name, nil))
		wantError(t, name, d.Lock(), want, "")
	}
}

func TestCloseReleasesTheLock(t *testing.T) {
	t.Parallel()
	second := openDir(t)
	first, err := pki.OpenDir(second.Path())
	must(t, err)
	must(t, errors.Join(first.Lock(), first.Close(), second.Lock()))
}
