package blob

import (
	"crypto/sha256"
	"strings"
	"testing"
)

func storeIn(t *testing.T, s *Store, content string) Digest {
	t.Helper()
	d := Digest(sha256.Sum256([]byte(content)))
	size, err := s.Receive(t.Context(), UploadID{1}, 0, strings.NewReader(content))
	if err == nil {
		err = s.Commit(UploadID{1}, d, size)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func openAt(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func isIn(s *Store, d Digest) bool {
	_, ok := s.Has(d)
	return ok
}

func TestSectionHasOnlyItsOwnFilesAlsoAfterARestart(t *testing.T) {
	dir := t.TempDir()
	s := openAt(t, dir)
	anns, older := storeIn(t, s.For("ann"), "key"), storeIn(t, s, "older")
	s.For("bob").Adopt([]Digest{anns, older})
	s.Close()

	s = openAt(t, dir)
	if !isIn(s.For("ann"), anns) || isIn(s.For("bob"), anns) || isIn(s, anns) {
		t.Error("want ann's file in her section alone")
	}
	if !isIn(s.For("bob"), older) || isIn(s.For("ann"), older) {
		t.Error("want the older file only in the section that has adopted it")
	}
}

func TestForgottenFileStaysForAnOrderThatIsOnItsWay(t *testing.T) {
	s := openAt(t, t.TempDir()).For("ann")
	d := storeIn(t, s, "key")
	s.Claim(d)
	s.Claim(d)

	s.Forget([]Digest{d})
	s.Release([]Digest{d})
	if s.DropForgotten(); !isIn(s, d) {
		t.Fatal("the first order has taken the file from the second")
	}
	s.Release([]Digest{d})
	if s.DropForgotten(); isIn(s, d) {
		t.Error("the file outlives its last order")
	}
}
