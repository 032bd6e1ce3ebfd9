package backuparchive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func noProgress(int64, int64, string) {}

// forge returns a tar file with a right digest, whatever its entries are. change may edit the manifest.
func forge(t testing.TB, change func(*Manifest), entries ...entry) []byte {
	t.Helper()
	m := &Manifest{Format: format, State: "/srv/state", Paths: []string{"/etc/hooks"}, Entries: len(entries)}
	for _, e := range entries {
		m.Bytes += e.Size
	}
	if change != nil {
		change(m)
	}
	manifest, _ := json.Marshal(m)
	var b bytes.Buffer
	a := archiveWriter{tar: tar.NewWriter(&b), digest: sha256.New(), meter: meter{progress: noProgress}}
	for _, e := range append([]entry{fileEntry(entryManifest, manifest, m)}, entries...) {
		if err := a.add(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	digest := fileEntry(entryDigest, hex.AppendEncode(nil, a.digest.Sum(nil)), m)
	if err := errors.Join(a.add(t.Context(), digest), a.tar.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func compress(b []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	w.Write(b)
	w.Close()
	return out.Bytes()
}

func file(name, content string) entry { return fileEntry(name, []byte(content), &Manifest{}) }

func special(name string, kind byte, to string) entry {
	return entry{Header: tar.Header{Name: name, Typeflag: kind, Linkname: to, Mode: 0o700}}
}

// unpackBytes reads an archive, and checks that it made only plain files, inside its folder and within its size.
func unpackBytes(t *testing.T, archive []byte) error {
	t.Helper()
	a, err := openArchive(bytes.NewReader(archive), nil)
	if err != nil {
		return err
	}
	top := t.TempDir()
	os.MkdirAll(top+"/a/b", 0o700)
	root, err := os.OpenRoot(top + "/a/b")
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	_, err = a.unpack(t.Context(), root, noProgress)
	var size int64
	filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if !d.Type().IsRegular() || !strings.HasPrefix(path, top+"/a/b/") {
				t.Errorf("the archive made %s, of type %s", path, d.Type())
			}
			info, _ := d.Info()
			size += info.Size()
		}
		return nil
	})
	if size > a.room() {
		t.Errorf("the archive made %d bytes, and has announced %d", size, a.room())
	}
	return err
}

func soundEntries() []entry {
	return []entry{
		file("state/map", "web1"), special("files/etc/hooks", tar.TypeDir, ""),
		file("files/etc/hooks/caf\xe9", "#!/bin/sh"), special("files/etc/hooks/link", tar.TypeSymlink, "/usr/bin/true"),
	}
}

func TestHostileArchivesAreRefused(t *testing.T) {
	t.Parallel()
	link := func(name string) entry { return special(name, tar.TypeSymlink, "/x") }
	newer := func(m *Manifest) { m.Format, m.Version = 2, "9.0" }
	passfile := func(m *Manifest) { m.StoreFiles = map[string]string{"passfile": "/etc/hooks/../x"} }
	setuid := file("files/etc/hooks/x", "")
	setuid.Mode = 0o4755
	bomb := file("state/map", strings.Repeat("0", 2*maxGrowth))
	sound := forge(t, nil, soundEntries()...)
	if err := unpackBytes(t, compress(sound)); err != nil {
		t.Fatalf("a sound archive: %v", err)
	}
	for _, tt := range []struct {
		name, want string
		tar        []byte
	}{
		{"parent folder", "outside", forge(t, nil, file("state/../../x", ""))},
		{"absolute path", "outside", forge(t, nil, file("/state/x", ""))},
		{"unlisted path", "outside", forge(t, nil, file("files/etc/hooks.d/x", ""))},
		{"agent's journal", "outside", forge(t, nil, file("state/minion/journal/journal", ""))},
		{"store's mark", "outside", forge(t, nil, file("state/store.mark", ""))},
		{"write-ahead log", "outside", forge(t, nil, file("state/store.db-wal", ""))},
		{"link as a key", "is a symbolic link", forge(t, nil, link("state/log.key"))},
		{"link as a listed folder", "is a symbolic link", forge(t, nil, link("files/etc/hooks"))},
		{
			"through a link", "as its parent directory",
			forge(t, nil, link("files/etc/hooks/a"), file("files/etc/hooks/a/x", "")),
		},
		{"link over a folder", "twice", forge(t, nil, file("files/etc/hooks/a/x", ""), link("files/etc/hooks/a"))},
		{"hard link", "unsupported file type", forge(t, nil, special("state/map", tar.TypeLink, "/x"))},
		{"device", "unsupported file type", forge(t, nil, special("state/map", tar.TypeChar, ""))},
		{"setuid", "unsupported file type", forge(t, nil, setuid)},
		{"twice", "twice", forge(t, nil, file("state/map", "a"), file("state/map", "b"))},
		{"bomb", "larger than", forge(t, func(m *Manifest) { m.Bytes = 1 }, bomb)},
		{"bomb after the end", "extra data after its digest", append(bytes.Clone(sound), make([]byte, 1<<20)...)},
		{"many folders", "more directories", forge(t, nil, file("state/perceus/"+strings.Repeat("a/", 1010)+"x", ""))},
		{"more entries", "digest", forge(t, func(m *Manifest) { m.Entries = 1 }, soundEntries()...)},
		{"edited", "digest", bytes.Replace(sound, []byte("web1"), []byte("web2"), 1)},
		{"state at the top", "the invalid path", forge(t, func(m *Manifest) { m.State = "/" })},
		{"relative folder", "the invalid path", forge(t, func(m *Manifest) { m.Paths = []string{"../x"} })},
		{"password file elsewhere", "the invalid path", forge(t, passfile)},
		{"newer format", "dominion 9.0 created this backup in format 2", forge(t, newer)},
	} {
		if err := unpackBytes(t, compress(tt.tar)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want %q", tt.name, err, tt.want)
		}
	}
}

func TestEveryCutIsNoticed(t *testing.T) {
	t.Parallel()
	whole := compress(forge(t, nil, soundEntries()...))
	for n := range whole {
		if err := unpackBytes(t, whole[:n]); !errors.Is(err, ErrArchive) {
			t.Fatalf("the first %d of %d bytes: %v; want ErrArchive", n, len(whole), err)
		}
	}
}

// The input is the tar file, since gzip's checksum would stop nearly every change of the compressed one.
func FuzzArchive(f *testing.F) {
	f.Add(forge(f, nil, soundEntries()...))
	f.Add(forge(f, nil, file("state/../x", "x")))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, archive := range [][]byte{b, compress(b)} {
			err := unpackBytes(t, archive)
			_, disk := errors.AsType[*fs.PathError](err) // such as a name that is too long for it
			if err != nil && !errors.Is(err, ErrArchive) && !errors.Is(err, ErrEncrypted) && !disk &&
				!strings.Contains(err.Error(), "newer") {
				t.Fatalf("error %v does not wrap ErrArchive", err)
			}
		}
	})
}
