package statedir_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/statedir"
)

const (
	dir     = fs.ModeDir
	mounted = dir | fs.ModeSetgid // Kubernetes marks every folder so.
)

type file struct {
	name string
	mode fs.FileMode
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// makeTree returns a new directory that has this mode and these files.
func makeTree(t *testing.T, mode fs.FileMode, files ...file) string {
	t.Helper()
	top := t.TempDir()
	for _, f := range files {
		path := filepath.Join(top, f.name)
		if f.mode.IsDir() {
			must(t, os.Mkdir(path, 0o700))
		} else {
			must(t, os.WriteFile(path, nil, 0o600))
		}
		must(t, os.Chmod(path, f.mode))
	}
	must(t, os.Chmod(top, mode))
	return top
}

func wantModes(t *testing.T, top string, files ...file) {
	t.Helper()
	for _, f := range files {
		info, err := os.Stat(filepath.Join(top, f.name))
		must(t, err)
		if info.Mode() != f.mode {
			t.Errorf("%s has mode %v; want %v", f.name, info.Mode(), f.mode)
		}
	}
}

func TestOnlyAnEmptyDirectoryIsClaimed(t *testing.T) {
	for name, tt := range map[string]struct {
		mode, want fs.FileMode
		files      []file
	}{
		"after mkdir":         {0o755, 0o700, nil},
		"a new file system":   {0o755, 0o700, []file{{"lost+found", dir | 0o700}}},
		"with a key":          {0o755, 0o755, []file{{"tls.key", 0o600}}},
		"with a folder":       {0o777, 0o777, []file{{"ca", dir | 0o700}}},
		"for temporary files": {fs.ModeSticky | 0o777, fs.ModeSticky | 0o777, nil},
	} {
		t.Run(name, func(t *testing.T) {
			top := makeTree(t, tt.mode, tt.files...)
			must(t, statedir.ClaimEmpty(top))
			wantModes(t, top, file{".", dir | tt.want})
		})
	}
}

func TestModesFromBeforeTheMountReturn(t *testing.T) {
	top := makeTree(t, mounted|0o770,
		file{"ca", mounted | 0o770}, file{"ca/root.key", 0o660}, file{"policy.yaml", 0o664}, file{"script", 0o775},
		file{"odd", 0o604})
	outside := makeTree(t, 0o700, file{"shared", 0o660})
	must(t, os.Symlink(filepath.Join(outside, "shared"), filepath.Join(top, "link")))

	if wasOpen, err := statedir.UndoFSGroup(top); !wasOpen || err != nil {
		t.Errorf("UndoFSGroup = %t, %v; want true", wasOpen, err)
	}
	wantModes(t, top, file{".", dir | 0o700},
		file{"ca", dir | 0o700}, file{"ca/root.key", 0o600}, file{"policy.yaml", 0o644}, file{"script", 0o755},
		file{"odd", 0o604})
	wantModes(t, outside, file{"shared", 0o660})
}

func TestOtherOpenModesAreNoFSGroup(t *testing.T) {
	for _, mode := range []fs.FileMode{dir | 0o770, dir | 0o755, mounted | 0o775, mounted | 0o777} {
		top := makeTree(t, mode, file{"tls.key", 0o660})
		if wasOpen, err := statedir.UndoFSGroup(top); wasOpen || err != nil {
			t.Errorf("UndoFSGroup with mode %v = %t, %v; want false", mode, wasOpen, err)
		}
		wantModes(t, top, file{".", mode}, file{"tls.key", 0o660})
	}

	if os.Geteuid() != 0 {
		return // Only root can give files away.
	}
	const stranger = 54321

	top := makeTree(t, mounted|0o770, file{"tls.key", 0o660})
	must(t, os.Chown(filepath.Join(top, "tls.key"), stranger, -1))
	if _, err := statedir.UndoFSGroup(top); err == nil || !strings.Contains(err.Error(), "tls.key belongs to uid 54321") {
		t.Errorf("UndoFSGroup with the file of another user = %v", err)
	}
	wantModes(t, top, file{".", mounted | 0o770})

	must(t, errors.Join(os.Chown(top, -1, stranger), os.Chmod(top, mounted|0o770)))
	if wasOpen, err := statedir.UndoFSGroup(top); wasOpen || err != nil {
		t.Errorf("UndoFSGroup with another group = %t, %v; want false", wasOpen, err)
	}
}
