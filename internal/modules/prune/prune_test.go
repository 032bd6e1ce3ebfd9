//go:build linux

package prune

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/place"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// createFiles makes empty files, with their directories, in a new temporary directory.
func createFiles(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	return dir
}

var oneFile = &blob.Manifest{Entries: []blob.Entry{{Path: ".", Type: blob.Dir}, {Path: "keep", Type: blob.File}}}

func openTree(t *testing.T, dir string, own ...string) (*Tree, *place.Place, error) {
	t.Helper()
	top, err := place.Follow(dir)
	must(t, err)
	t.Cleanup(func() { top.Close() })
	tree, err := NewTree(WithOwnFiles(t.Context(), func() []string { return own }), top, oneFile, nil)
	return tree, top, err
}

func TestSystemDirectoriesAreRefused(t *testing.T) {
	for want, paths := range map[call.Code]string{
		call.Denied: "/ /etc /etc/ //usr/./bin /srv/www/.. /var/lib /home /proc/1 /sys/fs /dev/pts /dev/shm /tmp",
		call.OK:     "/srv/www /var/www /etc/nginx /app /home/bob /dev/shm/x /process /usr/local/app",
	} {
		for path := range strings.FieldsSeq(paths) {
			if err := CheckPath(path); call.CodeOf(err) != want {
				t.Errorf("CheckPath(%s) = %v; want %s", path, err, want)
			}
		}
	}
}

// A link stands for one such as /home, whose directory lies elsewhere.
func TestSystemDirectoryIsKnownUnderAnotherName(t *testing.T) {
	dir := createFiles(t, "data/keep", "data/home/bob")
	must(t, os.Symlink("data/home", dir+"/home"))
	tree, top, err := openTree(t, dir+"/data")
	must(t, err)
	tree.guard.system = findFiles([]string{dir + "/home"})

	must(t, tree.DeleteExtra(t.Context(), top))
	if got := tree.Report; got.Deleted != 0 || !slices.Equal(got.Spared, []string{"home: a system directory"}) {
		t.Errorf("the report is %+v", got)
	}
	info, err := os.Stat(dir + "/data/home")
	must(t, err)
	if err := tree.guard.checkTop(dir+"/data/home", info); call.CodeOf(err) != call.Denied {
		t.Errorf("checkTop = %v; want a refusal", err)
	}
}

func TestOwnFilesAndDraftsStay(t *testing.T) {
	stay := []string{"keep", "real/state/key", "etc/minion.yaml", "old/.dominion-draft"}
	dir := createFiles(t, append([]string{"real/other", "etc/other", "old/other"}, stay...)...)
	must(t, errors.Join(os.Symlink("second", dir+"/first"), os.Symlink("real", dir+"/second")))
	own := []string{"", dir + "/first/state", dir + "/etc/minion.yaml"}

	tree, top, err := openTree(t, dir, own...)
	must(t, err)
	must(t, tree.DeleteExtra(t.Context(), top))
	if got := tree.Report.DeletedPaths; !slices.Equal(got, []string{"etc/other", "old/other", "real/other"}) {
		t.Errorf("deleted %q", got)
	}
	for _, name := range append(stay, "first/state/key") {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}

	for _, inside := range []string{"/real/state", "/real/state/new", "/etc/../first/state/."} {
		if _, _, err := openTree(t, dir+inside, own...); call.CodeOf(err) != call.Denied {
			t.Errorf("a copy to %s gives %v; want a refusal", inside, err)
		}
	}
}

func TestProgramIsAnOwnFile(t *testing.T) {
	program, err := os.Executable()
	must(t, err)
	info, err := os.Stat(program)
	must(t, err)
	g, err := newGuard(t.Context(), account.Machine{}, "")
	must(t, err)
	if g.explain(info) == "" {
		t.Errorf("%s could be deleted", program)
	}
}

func TestDirectoryThatLacksACopiedNameIsNotPruned(t *testing.T) {
	tree, top, err := openTree(t, createFiles(t, "KEEP"))
	must(t, err)
	if err := tree.DeleteExtra(t.Context(), top); err == nil || tree.Report.Deleted != 0 {
		t.Errorf("%+v, %v; want an error and no deletion", tree.Report, err)
	}
}

func TestReportIsBounded(t *testing.T) {
	names := []string{"keep"}
	for i := range 100 {
		name := fmt.Sprintf("%0200d", i)
		names = append(names, "-old/"+name, name)
	}
	tree, top, err := openTree(t, createFiles(t, names...))
	must(t, err)
	must(t, tree.Preview(t.Context(), top, nil))

	r := tree.Report
	first, listed := r.DeletedPaths[0], len(r.DeletedPaths)
	if r.Deleted != 201 || first != "-old/" || r.MoreDeleted == 0 || listed+r.MoreDeleted != 101 {
		t.Errorf("%d deleted, %d listed from %.20q, %d more", r.Deleted, listed, first, r.MoreDeleted)
	}
}

func TestLinkThatIsSwappedInIsNotFollowed(t *testing.T) {
	dir := createFiles(t, "top/keep", "top/.dominion-inside/file", "outside/file")
	tree, top, err := openTree(t, dir+"/top")
	must(t, err)

	for round := range 100 {
		target := []string{"../outside", ".dominion-inside"}[round%2]
		old, link := dir+"/top/old", dir+"/link"
		must(t, errors.Join(os.RemoveAll(old), os.RemoveAll(link), os.Mkdir(old, 0o700), os.Symlink(target, link)))
		var swapping sync.WaitGroup
		swapping.Go(func() {
			for range 200 { // The exchange fails once either name is gone.
				_ = unix.Renameat2(unix.AT_FDCWD, old, unix.AT_FDCWD, link, unix.RENAME_EXCHANGE)
			}
		})
		_ = tree.DeleteExtra(t.Context(), top) // It may notice the swap.
		swapping.Wait()

		_, err := os.Stat(filepath.Join(dir, "top", target, "file"))
		must(t, err)
	}
}
