package closedfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestFileIsClosedByItsModeOrByADirectory(t *testing.T) {
	top, err := os.MkdirTemp("/tmp", "open") //nolint:usetesting // The directories of a test are closed.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(top) })

	err = os.Chmod(top, 0o755)
	for _, made := range []struct {
		name string
		mode fs.FileMode
	}{
		{"open", 0o644},
		{"own", 0o600},
		{"group", 0o640},
		{"not-group", 0o604},
		{"shut", fs.ModeDir | 0o750},
		{"shut/open", 0o644},
		{"blind", fs.ModeDir | 0o711},
		{"blind/open", 0o644},
	} {
		path := filepath.Join(top, made.name)
		if made.mode.IsDir() {
			err = errors.Join(err, os.Mkdir(path, 0o700))
		} else {
			err = errors.Join(err, os.WriteFile(path, nil, 0o600))
		}
		err = errors.Join(err, os.Chmod(path, made.mode))
	}
	if err = errors.Join(err, os.Symlink("shut/open", top+"/link"), os.Symlink("loop", top+"/loop")); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]bool{
		"open": false, "blind/open": false, "new": false, "new/deeper": false,
		"own": true, "group": true, "not-group": true, "shut/open": true, "shut/new": true, "link": true, "loop": true,
	} {
		if got := IsClosed(filepath.Join(top, name)); got != want {
			t.Errorf("IsClosed(%s) = %t; want %t", name, got, want)
		}
	}
}

func TestMarksComeOffWithoutATrace(t *testing.T) {
	const result = `{"text":"\"dominion_closed_file_shown\":true,"}`
	if Shown.IsIn([]byte(result)) {
		t.Error("a string counts as a mark")
	}

	marked, _ := RunMarked(t.Context(), func(ctx context.Context) ([]byte, error) {
		Note(ctx, Shown)
		Note(ctx, Written)
		return []byte(result), nil
	})
	if !Shown.IsIn(marked) || !Written.IsIn(marked) || string(RemoveMarks(marked)) != result {
		t.Errorf("the marked result %s becomes %s; want %s", marked, RemoveMarks(marked), result)
	}
	if got := RemoveMarks([]byte(`{"a":1,` + Shown + `}`)); string(got) != `{"a":1}` {
		t.Errorf("a last mark leaves %s", got)
	}
}
