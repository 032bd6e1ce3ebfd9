//go:build linux

package linux

import (
	"os"
	"testing"
)

func TestOldKernelsWayFindsTheSameMount(t *testing.T) {
	seen := make(map[uint64]bool)
	for _, dir := range []string{"/", "/proc"} {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()

		want, err := MountID(int(f.Fd()))
		if err != nil || seen[want] {
			t.Fatalf("MountID(%s) = %d, %v; want a mount of its own", dir, want, err)
		}
		seen[want] = true
		if got, err := readMountID(int(f.Fd())); err != nil || got != want {
			t.Errorf("readMountID(%s) = %d, %v; want %d", dir, got, err, want)
		}
	}
}
