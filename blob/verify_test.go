package blob_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"dominion/blob"
)

func uploadWhole(t *testing.T, s *blob.Store, d blob.Digest, data []byte) {
	t.Helper()
	_, err := s.Receive(t.Context(), blob.UploadID{1}, 0, bytes.NewReader(data))
	if err = errors.Join(err, s.Commit(blob.UploadID{1}, d, int64(len(data)))); err != nil {
		t.Fatal(err)
	}
}

func overwriteCached(t *testing.T, dir string, d blob.Digest, data []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%x", d[:])), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyADamagedFileIsDropped(t *testing.T) {
	file, fileDigest := random(1, 1000)
	var packer blob.Packer
	packer.Add(sha256.Sum256(file), int64(len(file)))
	for d, data := range map[blob.Digest][]byte{fileDigest: file, packer.Take().Digest: blob.AppendPacked(nil, file)} {
		dir := t.TempDir()
		s := open(t, dir, blob.Options{})
		changed := append(bytes.Clone(data[:len(data)-1]), ^data[len(data)-1])
		for _, onDisk := range [][]byte{data, changed, data[:500]} {
			uploadWhole(t, s, d, data)
			overwriteCached(t, dir, d, onDisk)
			err := s.DropIfDamaged(t.Context(), d)
			if _, isKept := s.Has(d); err != nil || isKept != bytes.Equal(onDisk, data) {
				t.Errorf("%d of %d bytes on the disk: kept = %t, %v", len(onDisk), len(data), isKept, err)
			}
		}
		if used, files := s.Used(); used != 0 || files != 0 {
			t.Errorf("Used = %d bytes in %d files; want none", used, files)
		}
	}
}

// Otherwise a machine would ask for the missing bytes until its timeout.
func TestReaderDropsAFileThatEndsEarly(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, blob.Options{})
	data, d := random(1, 1000)
	uploadWhole(t, s, d, data)
	overwriteCached(t, dir, d, data[:500])

	r, err := s.Open(d)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, err = io.ReadAll(r)
	if _, isKept := s.Has(d); isKept || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("kept = %t after the error %v", isKept, err)
	}
}

// A new process takes a file's size from the disk.
func TestUploadReplacesAFileOfAnotherSize(t *testing.T) {
	dir := t.TempDir()
	data, d := random(1, 1000)
	overwriteCached(t, dir, d, data[:500])
	s := open(t, dir, blob.Options{})
	uploadWhole(t, s, d, data)
	if size, _ := s.Has(d); size != 1000 {
		t.Errorf("the file has %d bytes; want 1000", size)
	}
}
