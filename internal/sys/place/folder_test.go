package place

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func openFolder(t *testing.T, dir string) *Folder {
	t.Helper()
	at, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer at.Close()
	folder, err := at.OpenFolder()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { folder.Close() })
	return folder
}

func TestReadSmallReadsOnlyTheFileThatWasDescribed(t *testing.T) {
	when := time.Unix(1_000_000_000, 0)
	write := func(name, text string) error {
		return errors.Join(os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, when, when))
	}
	for name, c := range map[string]struct {
		change func(file string) error
		want   string
	}{
		"untouched": {func(string) error { return nil }, "mine"},
		"grown":     {func(file string) error { return write(file, "mine too") }, ""},
		"rewritten": {func(file string) error { return os.WriteFile(file, []byte("else"), 0o600) }, ""},
		"link": {func(file string) error {
			return errors.Join(write(file+"2", "else"), os.Remove(file), os.Symlink("f2", file))
		}, ""},
		"FIFO": {func(file string) error { return errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)) }, ""},
		"swapped directory": {func(file string) error {
			dir := filepath.Dir(file)
			return errors.Join(os.Rename(dir, dir+"2"), os.Mkdir(dir, 0o700), write(file, "else"))
		}, "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			at, err := openFolder(t, dir).In("f")
			if err = errors.Join(err, write(dir+"/f", "mine")); err != nil {
				t.Fatal(err)
			}
			info, err := at.Lstat()
			if err = errors.Join(err, c.change(dir+"/f")); err != nil {
				t.Fatal(err)
			}
			if got := at.ReadSmall(info, make([]byte, 64)); string(got) != c.want {
				t.Errorf("ReadSmall = %q; want %q", got, c.want)
			}
		})
	}
}

// Memory is never synced as a whole file system, so there each file has its own sync, as on a busy host.
func TestBatchThatSyncsEachFileReplacesOnlyFiles(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "batch") //nolint:usetesting // TempDir is on a disk.
	if err != nil {
		t.Skip(err)
	}
	defer os.RemoveAll(dir)
	const files, link = 40, 7
	if err := os.WriteFile(dir+"/0", []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}

	var b Batch
	folder := openFolder(t, dir)
	for i := range files {
		at, _ := folder.In(fmt.Sprint(i))
		if err := b.Add(at, As{}, func(f *os.File) error { _, err := fmt.Fprint(f, i); return err }); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("0", fmt.Sprint(dir, "/", link)); err != nil {
		t.Fatal(err)
	}
	for i, err := range b.Commit() {
		text, _ := os.ReadFile(fmt.Sprint(dir, "/", i))
		if i == link && !errors.Is(err, ErrKind) || i != link && (err != nil || string(text) != fmt.Sprint(i)) {
			t.Errorf("file %d has %q, %v", i, text, err)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) != files {
		t.Errorf("the directory has %v; want no drafts", names)
	}
}
