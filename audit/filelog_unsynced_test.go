package audit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func appendUnsynced(t testing.TB, l *FileLog, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		if err := l.AppendUnsynced(minionRecord(i)); err != nil {
			t.Fatal(err)
		}
	}
}

// A power cut may leave any beginning of the unsynced frame, or the header of one version with the rest of another.
func TestPowerCutLosesNoUnsyncedRecordThatWasStoredElsewhere(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, fileName(0))
	l := openLog(t, dir, FileLogOptions{})
	appendTo(t, l, 0, 2)
	synced := l.offset
	appendUnsynced(t, l, 2, 3)
	early, _ := os.ReadFile(name)
	appendUnsynced(t, l, 3, 5)
	late, _ := os.ReadFile(name)
	stored, want := l.Unsynced(), l.Checkpoint()
	closeLog(t, l)

	remains := [][]byte{early, late, append(early[:len(early):len(early)], late[len(early):]...)}
	for cut := synced; cut < int64(len(late)); cut += 7 {
		remains = append(remains, late[:cut])
	}
	for _, content := range remains {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 { // The second start finds the same bytes stored, and must add nothing.
			l := openLog(t, dir, FileLogOptions{})
			if err := errors.Join(l.Restore(stored), l.Verify()); err != nil || l.Checkpoint() != want {
				t.Fatalf("with %d bytes left, the log is %v, %v; want %v", len(content), l.Checkpoint(), err, want)
			}
			closeLog(t, l)
		}
	}

	other := openLog(t, t.TempDir(), FileLogOptions{})
	appendTo(t, other, 0, 2)
	if err := other.Restore(stored); err != nil || other.Size() != 2 {
		t.Errorf("another log has %d records after Restore, %v; want its own 2", other.Size(), err)
	}
}

func TestUnsyncedRecordsAreBoundedAndReadersSeeThem(t *testing.T) {
	l := openLog(t, t.TempDir(), FileLogOptions{Segment: 10_000})
	syncs := 0
	for i := range 500 {
		appendUnsynced(t, l, i, i+1)
		if size := len(l.Unsynced()); size == 0 {
			syncs++
		} else if size > 2*maxUnsynced {
			t.Fatalf("%d bytes are unsynced", size)
		}
	}
	if syncs == 0 || syncs > 50 {
		t.Errorf("500 records took %d syncs; want 1 to 50", syncs)
	}

	appendTo(t, l, 500, 501)
	appendUnsynced(t, l, 501, 502)
	if first, n := readAll(t, l, 100); first != 0 || n != 502 || l.Unsynced() != nil {
		t.Errorf("a reader got %d records from %d on, and %q is unsynced; want all 502, synced", n, first, l.Unsynced())
	}
}

func FuzzRestore(f *testing.F) {
	var b batch
	b.add([]byte("leaf"))
	f.Add(frameOf(0, b.payload))
	f.Fuzz(func(t *testing.T, frame []byte) {
		l := openLog(t, t.TempDir(), FileLogOptions{})
		if err := l.Restore(append([]byte(l.LogID()+"\n"), frame...)); err != nil && !errors.Is(err, ErrFile) {
			t.Fatalf("error %v does not wrap ErrFile", err)
		}
	})
}
