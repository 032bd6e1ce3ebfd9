package copy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// smallTree is a tree with more directories than one batch may hold, and files of every kind that batches treat apart.
type smallTree struct {
	overlordOf
	t        *testing.T
	in       callargs.PutIn
	entries  []blob.Entry
	packs    []*blob.Pack
	requests int
	onAsk    func()
}

func newSmallTree(t *testing.T, packed bool) *smallTree {
	t.Helper()
	s := &smallTree{t: t, entries: []blob.Entry{dirOf(".")}}
	for i := range maxBatchOpen/2 + 50 {
		dir := fmt.Sprintf("d%03d", i)
		s.entries = append(s.entries, dirOf(dir), s.file(dir+"/a", dir, 0o640))
	}
	holes := s.file("holes", "x"+string(make([]byte, 20_000)), 0o600)
	holes.Sparse = true
	s.entries = append(s.entries, s.file("empty", "", 0o444), holes, s.file("large", strings.Repeat("l", blob.MaxPacked+1), 0o644),
		s.file("repeat1", "d000", 0o755), s.file("repeat2", "d000", 0o600))
	s.in = s.order(t, filepath.Join(t.TempDir(), "tree"), s.entries...)
	if packed {
		s.packs = (&blob.Manifest{Entries: s.entries}).Packs()
	}
	for _, pack := range s.packs {
		for _, f := range pack.Files {
			s.files[pack.Digest] = blob.AppendPacked(s.files[pack.Digest], s.files[f.Digest])
		}
	}
	return s
}

func (s *smallTree) copy(ctx context.Context, live io.Writer) (PutOut, error) {
	s.requests = 0
	return put(ctx, &module.Env{Stdout: live, Blob: func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
		if s.requests++; s.onAsk != nil {
			s.onAsk()
		}
		return s.blob(ctx, digest, offset)
	}}, s.in)
}

// wrongPaths returns the paths that differ from the manifest, or that it does not list.
func (s *smallTree) wrongPaths() (wrong []string) {
	s.t.Helper()
	listed := make(map[string]bool)
	for _, e := range s.entries {
		name := filepath.Join(s.in.Path, e.Path)
		listed[name] = true
		info, err := os.Lstat(name)
		content, _ := os.ReadFile(name)
		if err != nil || uint32(info.Mode().Perm()) != e.Mode || info.ModTime().UnixNano() != e.Mtime ||
			e.Digest != nil && sumOf(content) != *e.Digest {
			wrong = append(wrong, e.Path)
		}
	}
	if err := filepath.WalkDir(s.in.Path, func(name string, _ fs.DirEntry, err error) error {
		if !listed[name] {
			wrong = append(wrong, "stray "+name)
		}
		return err
	}); err != nil {
		s.t.Fatal(err)
	}
	return wrong
}

func TestSmallFilesArriveWhateverThePacksAre(t *testing.T) {
	for name, c := range map[string]struct {
		packed       bool
		damage       func(pack []byte) []byte
		mostRequests int
	}{
		"whole":   {true, func(b []byte) []byte { return b }, 30},
		"none":    {false, nil, 320},
		"changed": {true, func(b []byte) []byte { b[4]++; return b }, 30},
		"cut":     {true, func(b []byte) []byte { return b[:len(b)-1] }, 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSmallTree(t, c.packed)
			for _, pack := range s.packs {
				s.files[pack.Digest] = c.damage(s.files[pack.Digest])
			}
			var live bytes.Buffer
			out, err := s.copy(t.Context(), &live)
			if wrong := s.wrongPaths(); err != nil || out.Written != len(s.entries) || len(wrong) > 0 {
				t.Errorf("%+v, %v; wrong: %q", out, err, wrong)
			}
			if s.requests > c.mostRequests {
				t.Errorf("it made %d requests; want at most %d", s.requests, c.mostRequests)
			}
			var last Progress
			for line := range bytes.Lines(live.Bytes()) {
				_ = json.Unmarshal(line, &last)
			}
			if want := (Progress{Have: out.Bytes, Files: maxBatchOpen/2 + 55}); last != want {
				t.Errorf("its progress ends with %+v; want %+v", last, want)
			}
		})
	}
}

func TestOneChangedFileIsFetchedWithoutItsPack(t *testing.T) {
	s := newSmallTree(t, true)
	if _, err := s.copy(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(s.in.Path, "d300/a")
	if err := os.WriteFile(name, []byte("another text"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.gave = 0
	out, err := s.copy(t.Context(), nil)
	if wrong := s.wrongPaths(); err != nil || out.Written != 1 || len(wrong) > 0 || s.gave != s.in.ManifestSize+4 {
		t.Errorf("%+v, %v, with %d bytes beside the manifest; wrong: %q", out, err, s.gave-s.in.ManifestSize, wrong)
	}
}

func TestFileThatFailsInABatchIsNamedAndTheOthersArrive(t *testing.T) {
	s := newSmallTree(t, false)
	s.files[*s.entries[4].Digest] = []byte("lies")
	s.onAsk = func() {
		if s.requests == 5 { // The walk has seen that nothing has this name, and its file waits in a batch.
			_ = os.Mkdir(filepath.Join(s.in.Path, "d002/a"), 0o700)
		}
	}
	out, err := s.copy(t.Context(), nil)
	failed := strings.Join(out.Failed, "\n")
	if err == nil || !strings.Contains(failed, "d001/a: the received data does not match") || !strings.Contains(failed, "d002/a: not a regular file") {
		t.Errorf("%v: %s", err, failed)
	}
	if wrong := fmt.Sprint(s.wrongPaths()); wrong != "[d001/a d002/a]" || out.Written != len(s.entries)-2 {
		t.Errorf("%d are written; wrong: %s", out.Written, wrong)
	}
}

func TestBatchRemovesTheDraftOfAKilledOne(t *testing.T) {
	s := newSmallTree(t, true)
	if _, err := s.copy(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	dir, sum := filepath.Join(s.in.Path, "d007"), sumOf([]byte("a"))
	if err := os.Rename(dir+"/a", fmt.Sprintf("%s/.dominion-batch-%x.part", dir, sum[:8])); err != nil {
		t.Fatal(err)
	}
	if _, err := s.copy(t.Context(), nil); err != nil || len(s.wrongPaths()) > 0 {
		t.Errorf("%v; wrong: %q", err, s.wrongPaths())
	}
}

func TestCancelledBatchLeavesNothingBehind(t *testing.T) {
	s := newSmallTree(t, false)
	ctx, cancel := context.WithCancel(t.Context())
	s.onAsk = func() {
		if s.requests == 30 {
			cancel()
		}
	}
	if _, err := s.copy(ctx, nil); !errors.Is(err, context.Canceled) || strings.Contains(fmt.Sprint(s.wrongPaths()), "stray") {
		t.Errorf("%v; wrong: %q", err, s.wrongPaths())
	}
	if _, err := s.copy(t.Context(), nil); err != nil || len(s.wrongPaths()) > 1 { // The top directory exists now, and keeps its time.
		t.Errorf("the second time: %v; wrong: %q", err, s.wrongPaths())
	}
}

func TestCancelledCopyCountsTheBatchesThatWereUnderWay(t *testing.T) {
	s := newSmallTree(t, false)
	ctx, cancel := context.WithCancel(t.Context())
	s.onAsk = func() {
		if s.requests == maxBatchOpen/2 { // By now at least one batch was full.
			cancel()
		}
	}
	out, err := s.copy(ctx, nil)
	files, _ := filepath.Glob(s.in.Path + "/d*/a")
	if want := int64(len(files) * len("d000")); !errors.Is(err, context.Canceled) || want == 0 || out.Bytes != want {
		t.Errorf("%v, after %d bytes; want the bytes of the %d files that are in place", err, out.Bytes, len(files))
	}
}

func TestModeThatChangesDuringTheDownloadIsKept(t *testing.T) {
	for _, name := range []string{"d001/a", "large"} {
		s := newSmallTree(t, true)
		_, err := s.copy(t.Context(), nil)
		path := filepath.Join(s.in.Path, name)
		if err = errors.Join(err, os.Truncate(path, 1)); err != nil {
			t.Fatal(err)
		}
		s.onAsk = func() {
			if s.requests > 1 { // The first one is for the manifest.
				os.Chmod(path, 0o400)
			}
		}
		_, err = s.copy(t.Context(), nil)
		if info, _ := os.Stat(path); err != nil || info.Mode() != 0o400 || info.Size() == 1 {
			t.Errorf("%s has the mode %v and %d bytes, %v; want 0400 and its new content", name, info.Mode(), info.Size(), err)
		}
	}
}

func TestModeOfADirectoryThatChangesDuringTheCopyIsKept(t *testing.T) {
	s := newSmallTree(t, true)
	_, err := s.copy(t.Context(), nil)
	dir := filepath.Join(s.in.Path, "d001")
	if err = errors.Join(err, os.Truncate(filepath.Join(dir, "a"), 1)); err != nil {
		t.Fatal(err)
	}
	s.onAsk = func() {
		if s.requests > 1 { // The first one is for the manifest.
			os.Chmod(dir, 0o770)
		}
	}
	_, err = s.copy(t.Context(), nil)
	if info, _ := os.Stat(dir); err != nil || info.Mode().Perm() != 0o770 {
		t.Errorf("the directory has the mode %v, %v; want 0770", info.Mode(), err)
	}
}
