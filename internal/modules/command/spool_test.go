package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/modules/download"
	"dominion/internal/work/printed"
)

func TestLongOutputIsKeptOnlyWithinTheReserve(t *testing.T) {
	for name, test := range map[string]struct {
		script string
		free   int64
		kept   int
	}{
		"short":                 {"seq 50000", 1 << 40, 0},
		"long":                  {"seq 200000", 1 << 40, 1},
		"long when it is JSON":  {"head -c 70000 /dev/zero", 1 << 40, 1},
		"both streams":          {"seq 200000; seq 50000 >&2", 1 << 40, 2},
		"a disk at its reserve": {"seq 200000", download.Reserve, 0},
		"a disk that fills up":  {"head -c 20000000 /dev/zero", download.Reserve + 10<<20, 0},
	} {
		s := OpenSpool(filepath.Join(t.TempDir(), "outputs"))
		s.getFree = func(string) (int64, int64, bool) { return test.free, 1 << 40, true }
		out, err := runJSON(t, WithSpool(t.Context(), s), nil, "shell", sh(test.script))
		if files, _ := os.ReadDir(s.dir); err != nil || len(files) != test.kept {
			t.Errorf("%s: the spool has %v, error %v; want %d files", name, files, err, test.kept)
		}

		var r printed.Result
		_ = json.Unmarshal([]byte(out), &r)
		stdout := r.ListStreams()[0]
		page, err := s.ReadPage(call.JobID{}, stdout.Digest, int64(stdout.Total)-7, 100)
		if (err == nil) != (test.kept > 0) || err == nil && len(page) != 7 {
			t.Errorf("%s: the last page is %q, error %v", name, page, err)
		}
	}
}

func TestSpoolServesNoOtherFile(t *testing.T) {
	dir := t.TempDir()
	s := OpenSpool(filepath.Join(dir, "outputs"))
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	if page, err := s.ReadPage(call.NewJobID(time.Now()), "/../../key", 0, 100); err == nil {
		t.Errorf("a path in place of a digest gives %q", page)
	}
}
