package diskfree

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOfKnowsOnlyFileSystemsWithBlocks(t *testing.T) {
	dir := t.TempDir()
	if free, total, ok := Of(dir); !ok || free <= 0 || free > total {
		t.Errorf("Of(%s) = %d, %d, %t", dir, free, total, ok)
	}
	for _, path := range []string{filepath.Join(dir, "missing"), "/proc"} {
		if _, total, ok := Of(path); ok {
			t.Errorf("%s has %d bytes; want no answer", path, total)
		}
	}
}

func TestReserveTakesRoomAndKeepsTheContent(t *testing.T) {
	const size = 1 << 20
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}

	err := Reserve(file, size)
	if text, _ := os.ReadFile(file); string(text) != "text" {
		t.Errorf("the file now has %d bytes; want the same 4", len(text))
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return // Not every file system can reserve.
	}

	var stat unix.Stat_t
	if err = errors.Join(err, unix.Stat(file, &stat)); err != nil || stat.Blocks*512 < size {
		t.Errorf("the file has %d blocks, %v; want room for %d bytes", stat.Blocks, err, size)
	}
}

func TestOnlyKnownFileSystemsNeverCompress(t *testing.T) {
	for name, tt := range map[string]struct {
		kind uint32
		want bool
	}{
		"ext4":    {kind: 0xef53},
		"XFS":     {kind: 0x58465342},
		"tmpfs":   {kind: 0x01021994},
		"btrfs":   {kind: 0x9123683e, want: true},
		"ZFS":     {kind: 0x2fc12fc1, want: true},
		"NFS":     {kind: 0x6969, want: true},
		"overlay": {kind: 0x794c7630, want: true},
	} {
		if got := mayCompress(tt.kind); got != tt.want {
			t.Errorf("mayCompress(%s) = %t; want %t", name, got, tt.want)
		}
	}
}
