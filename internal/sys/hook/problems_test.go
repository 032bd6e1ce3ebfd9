package hook_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/sys/hook"
)

func TestProblemsNameHooksThatWouldNotRun(t *testing.T) {
	for _, tt := range []struct {
		file, text    string
		mode, dirMode os.FileMode
		want          string
	}{
		{"event/mail", "#!/bin/sh", 0o755, 0o755, ""},
		{"event/README", "notes", 0o644, 0o755, ""},
		{"event/mail~", "#!/bin/sh", 0o644, 0o755, ""},
		{"event/mail", "#!/bin/sh", 0o644, 0o755, "make it executable"},
		{"event/mail", "#!/bin/sh", 0o777, 0o755, "mail cannot run"},
		{"event/mail", "#!/bin/sh", 0o755, 0o777, "hooks cannot run"},
		{"events/mail", "#!/bin/sh", 0o755, 0o755, "directory of a hook point"},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, tt.file)
		for _, err := range []error{
			os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(tt.text), 0o600),
			os.Chmod(file, tt.mode), os.Chmod(filepath.Dir(file), tt.dirMode), os.Chmod(dir, 0o755),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		got := strings.Join(hook.New(dir, nil).Problems("event"), "\n")
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: Problems = %q", tt, got)
		}
	}
}

func TestMissingPointsShareOneCheckOfTheDirectoriesAbove(t *testing.T) {
	count := func(depth int, points ...string) float64 {
		dir := t.TempDir() + strings.Repeat("/d", depth)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		r := hook.New(dir, nil)
		return testing.AllocsPerRun(5, func() { r.Problems(points...) })
	}
	for _, depth := range []int{2, 20} {
		if more := count(depth, "a", "b", "c", "d") - count(depth, "a"); more > 30 {
			t.Errorf("at depth %d, three more points take %.0f allocations; want at most 30", depth, more)
		}
	}

	dir := t.TempDir()
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if got := hook.New(dir, nil).Problems("a", "b"); len(got) != 1 || !strings.Contains(got[0], "hooks cannot run") {
		t.Errorf("Problems of an insecure directory without points = %q", got)
	}
}
