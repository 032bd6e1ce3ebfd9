package copy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/blob"
	"dominion/internal/modules/download"
	"dominion/internal/wire/bundle"
)

// newMixedTree has large files, repeated ones, and packs, in many directories.
func newMixedTree(t *testing.T) *smallTree {
	s := &smallTree{t: t, entries: []blob.Entry{dirOf(".")}}
	for i := range 12 {
		dir := fmt.Sprintf("d%02d", i)
		large := strings.Repeat(string(rune('a'+i/2)), blob.MaxPacked+1)
		s.entries = append(s.entries, dirOf(dir), s.file(dir+"/a", dir, 0o644), s.file(dir+"/large", large, 0o644),
			dirOf(dir+"/sub"), s.file(dir+"/sub/same", "same", 0o644), s.file(dir+"/z", dir+"z", 0o644))
	}
	s.in = s.order(t, filepath.Join(t.TempDir(), "tree"), s.entries...)
	for _, pack := range (&blob.Manifest{Entries: s.entries}).Packs() {
		for _, f := range pack.Files {
			s.files[pack.Digest] = blob.AppendPacked(s.files[pack.Digest], s.files[f.Digest])
		}
	}
	return s
}

// copyTogether copies with an overlord that sends at most so many bytes after the first file of a request. It returns
// the requests beside that for the manifest, and the further files that they have named.
func (s *smallTree) copyTogether(hint []byte, mostMore int64) (requests, named int) {
	s.t.Helper()
	s.gave = 0
	many := func(ctx context.Context, digest string, offset int64, more []string) (io.ReadCloser, error) {
		requests, named = requests+1, named+len(more)
		first, err := s.blob(ctx, digest, offset)
		var rest []io.Reader
		for _, digest := range more {
			rest = append(rest, bytes.NewReader(s.files[mustDigest(s.t, digest)]))
		}
		following, _ := io.ReadAll(io.LimitReader(io.MultiReader(rest...), mostMore))
		s.gave += int64(len(following))
		return io.NopCloser(io.MultiReader(first, bytes.NewReader(following))), err
	}

	ctx := download.WithShortcuts(s.t.Context(), download.Shortcuts{Hint: hint, OpenMany: many})
	if out, err := s.copy(ctx, nil); err != nil || !s.in.DryRun && len(s.wrongPaths()) > 0 {
		s.t.Fatalf("%+v, %v; wrong: %q", out, err, s.wrongPaths())
	}
	return requests + s.requests - 1, named
}

func TestOneRequestFetchesAWholeTree(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"plain", "diff", "dry run"} {
		s := newMixedTree(t)
		s.in.Diff, s.in.DryRun = way != "plain", way == "dry run"
		if requests, _ := s.copyTogether(nil, bundle.MaxMoreBytes); requests != 1 {
			t.Errorf("%s: %d requests; want 1", way, requests)
		}
	}
}

func TestForecastAsksForNoUnchangedFile(t *testing.T) {
	t.Parallel()
	s := newMixedTree(t)
	s.copyTogether(nil, bundle.MaxMoreBytes)
	for _, e := range s.entries[1:] { // A fresh checkout has new times.
		if err := os.Chtimes(filepath.Join(s.in.Path, e.Path), time.Time{}, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"d01/large", "d09/large"} {
		if err := os.WriteFile(filepath.Join(s.in.Path, name), make([]byte, blob.MaxPacked+1), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.entries[0].Mtime = mustStat(t, s.in.Path).ModTime().UnixNano()

	requests, _ := s.copyTogether(nil, bundle.MaxMoreBytes)
	if got, want := s.gave-s.in.ManifestSize, int64(2*(blob.MaxPacked+1)); requests != 1 || got != want {
		t.Errorf("%d requests for %d bytes; want 1 for %d", requests, got, want)
	}
}

func mustStat(t *testing.T, path string) os.FileInfo {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

func TestFileThatChangesAfterTheForecastIsWritten(t *testing.T) {
	t.Parallel()
	s := newMixedTree(t)
	s.copyTogether(nil, bundle.MaxMoreBytes)
	first, last := filepath.Join(s.in.Path, "d00/a"), filepath.Join(s.in.Path, "d11/z")
	if err := os.Truncate(first, 0); err != nil {
		t.Fatal(err)
	}
	s.onAsk = func() {
		if s.requests == 2 { // The forecast has hashed the file.
			_ = os.WriteFile(last, []byte("else"), 0o600)
		}
	}
	if out, err := s.copy(t.Context(), nil); err != nil || len(s.wrongPaths()) > 0 {
		t.Errorf("%+v, %v; wrong: %q", out, err, s.wrongPaths())
	}
}

func TestCutStreamOfManyFilesResumes(t *testing.T) {
	t.Parallel()
	s := newMixedTree(t)
	s.copyTogether(nil, bundle.MaxMoreBytes)
	whole := s.gave

	s = newMixedTree(t)
	if requests, _ := s.copyTogether(nil, 1<<20); requests != 4 || s.gave != whole {
		t.Errorf("%d requests for %d bytes; want 4 for %d", requests, s.gave, whole)
	}
}

func TestOnlyAHintWithTheSignedBytesIsUsed(t *testing.T) {
	t.Parallel()
	for hinted, want := range map[string]int64{"signed": 0, "forged": int64(len("signed"))} {
		s := &smallTree{t: t}
		s.entries = []blob.Entry{s.file(".", "signed", 0o644)}
		s.in = s.order(t, filepath.Join(t.TempDir(), "file"), s.entries...)
		hint := bundle.AppendHint(bundle.AppendHint(nil, s.files[mustDigest(t, s.in.Manifest)]), []byte(hinted))
		if s.copyTogether(hint, 0); s.gave != want {
			t.Errorf("with a %s hint it fetches %d bytes; want %d", hinted, s.gave, want)
		}
	}
}

func TestRepeatedSmallFileTravelsOnce(t *testing.T) {
	t.Parallel()
	s := &smallTree{t: t, entries: []blob.Entry{dirOf(".")}}
	for i := range 20 {
		s.entries = append(s.entries, s.file(fmt.Sprintf("%02d", i), []string{"even", "odd"}[i%2], 0o644))
	}
	s.in = s.order(t, filepath.Join(t.TempDir(), "tree"), s.entries...)
	requests, _ := s.copyTogether(nil, bundle.MaxMoreBytes)
	if got := s.gave - s.in.ManifestSize; requests != 1 || got != 7 {
		t.Errorf("%d requests for %d bytes; want 1 for 7", requests, got)
	}
}
