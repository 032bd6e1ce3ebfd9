package blob_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"dominion/blob"
)

func latin1() *blob.Manifest {
	return &blob.Manifest{Entries: []blob.Entry{
		{Path: ".", Type: blob.Dir},
		{Path: "caf%E9", Type: blob.Link, Target: "caf\xe9"},
		{Path: "caf\xe9", Type: blob.Dir},
		{Path: "caf\xe9/100% é", Type: blob.Link, Target: "%41"},
	}}
}

func TestManifestCarriesAnyName(t *testing.T) {
	b := encoded(t, latin1())
	got, err := blob.ReadManifest(bytes.NewReader(b))
	if d := cmp.Diff(latin1(), got); err != nil || d != "" {
		t.Errorf("read back: %v (-want +got): %s", err, d)
	}
	if plain := encoded(t, sample()); !bytes.HasPrefix(plain, []byte(`{"dominion_manifest":1,`)) || bytes.Contains(plain, []byte("escaped")) {
		t.Errorf("older programs cannot read a manifest of UTF-8 names: %s", plain)
	}
	for from, to := range map[string]string{`manifest":2`: `manifest":1`, "%E9/": "%E9%2F", "%E9/100": "%e9/100", "%25": "%"} {
		if _, err := blob.ReadManifest(strings.NewReader(strings.Replace(string(b), from, to, 1))); !errors.Is(err, blob.ErrManifest) {
			t.Errorf("%s in place of %s: %v", to, from, err)
		}
	}
}

func FuzzName(f *testing.F) {
	for _, seed := range []string{"", "caf\xe9 100%", "caf%E9", "%2E%2E%2F%E9", "%C3%A9", "%", "\ufffd\xff+"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		text, escaped := blob.EscapeName(s)
		if name, err := blob.UnescapeName(text, escaped); err != nil || name != s || !utf8.ValidString(text) {
			t.Fatalf("%q becomes %q, and then %q, %v", s, text, name, err)
		}
		if name, err := blob.UnescapeName(s, true); err == nil && (utf8.ValidString(name) || strings.Count(name, "/") != strings.Count(s, "/")) {
			t.Fatalf("%q is accepted as %q", s, name)
		}
	})
}
