package uptime

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestBootTimeComesFromTheMountPoint(t *testing.T) {
	proc := t.TempDir()
	if got, err := ReadBootTime(proc); err == nil {
		t.Errorf("an empty directory gives %v, and no error", got)
	}

	if err := os.WriteFile(filepath.Join(proc, "stat"), []byte("ctxt 5\nbtime 1700000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want := time.Date(2023, time.November, 14, 22, 13, 20, 0, time.UTC)
	if got, err := ReadBootTime(proc); !got.Equal(want) || err != nil {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
