package backuparchive

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"
)

func TestArchivesAreListedByWhenTheyWereMade(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2027, 1, n, 15, 0, 0, 0, time.UTC) }
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	plain := compress(forge(t, func(m *Manifest) { m.Time = day(2) }, soundEntries()...))
	encrypted := encryptText(t, plain, key.Recipient())

	dir := t.TempDir()
	files := []struct {
		name    string
		content []byte
		written time.Time
	}{
		{name: "dc1-d7f3897e-20270101T150000Z.tar.gz.age", content: encrypted, written: day(9)},
		{name: "renamed-20270108T150000Z.tar.gz", content: plain, written: day(8)},
		{name: "dc1-55dd9042-20270103T150000Z.tar.gz.age", content: encrypted, written: day(7)},
		{name: "by-hand.age", content: encrypted, written: day(4)},
	}
	for _, f := range files {
		path := filepath.Join(dir, f.name)
		if err := os.WriteFile(path, f.content, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, f.written, f.written); err != nil {
			t.Fatal(err)
		}
	}

	found, err := FindArchives([]string{dir})
	if err != nil || len(found) != len(files) {
		t.Fatalf("FindArchives = %v, %v; want %d archives", found, err, len(files))
	}
	for i, f := range found {
		if filepath.Base(f.File) != files[i].name || !f.Time.Equal(day(i+1)) {
			t.Errorf("archive %d is %s of %s; want %s of %s", i, f.File, f.Time, files[i].name, day(i+1))
		}
	}
}
