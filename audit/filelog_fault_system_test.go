//go:build system

package audit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/smalldisk"
)

func TestFileLogFullDisk(t *testing.T) {
	dir := smalldisk.New(t, "256k")
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 100<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	l := openLog(t, filepath.Join(dir, "log"), FileLogOptions{Segment: 50_000})
	defer l.Close()
	large := &MinionRecord{Detail: strings.Repeat("x", 10_000)}
	fill := func() error {
		for range 100 {
			if _, err := l.Append(large); err != nil {
				return err
			}
		}
		return nil
	}
	if err := fill(); call.CodeOf(err) != call.Unavailable {
		t.Fatalf("Append on a full disk = %v; want unavailable", err)
	}
	size := l.Size()
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	if i, err := l.Append(large); err != nil || i != size {
		t.Errorf("Append with room again = %d, %v; want %d", i, err, size)
	}
	if err := l.Verify(); err != nil {
		t.Error(err)
	}
}

func TestFileLogUsesItsReserveWhenANewFileIsDue(t *testing.T) {
	large := &MinionRecord{Detail: strings.Repeat("x", 10_000)}
	for _, beforeFull := range []int{0, 7} { // The sixth record is due to begin a new file.
		dir := smalldisk.New(t, "512k")
		l := openLog(t, filepath.Join(dir, "log"), FileLogOptions{Segment: 50_000})
		if err := diskfree.Reserve(filepath.Join(dir, "log", fileName(0)), 200_000); err != nil {
			t.Fatal(err)
		}
		for i := range 15 {
			if i == beforeFull && os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 1<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
			if _, err := l.Append(large); err != nil {
				t.Fatalf("record %d, on a disk that is full since record %d: %v", i, beforeFull, err)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}

		l = openLog(t, filepath.Join(dir, "log"), FileLogOptions{Segment: 50_000})
		if err := errors.Join(l.Verify(), l.Close()); err != nil || l.Size() != 15 {
			t.Errorf("%d records are left: %v", l.Size(), err)
		}
	}
}
