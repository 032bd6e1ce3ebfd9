package backuparchive

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// Repack gives one entry of an archive the content of a file, and writes a new digest.
func Repack(t *testing.T, archive, name, file string) {
	t.Helper()
	dir := t.TempDir()
	a := Archive{File: archive, Progress: noProgress}
	u, err := a.unpack(t.Context(), func(*archiveReader) (string, error) { return dir, nil })
	if err != nil {
		t.Fatal(err)
	}
	var entries []entry
	for _, h := range u.headers {
		e := entry{Header: *h}
		if h.Name == name {
			e.path = file
		} else if h.Typeflag == tar.TypeReg {
			e.path = filepath.Join(dir, h.Name)
		}
		entries = append(entries, e)
	}
	var b bytes.Buffer
	if err := writeArchive(t.Context(), &b, &u.Manifest, entries, nil, noProgress); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(archive, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}
