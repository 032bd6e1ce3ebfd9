//go:build linux

package copy

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/call"
	"dominion/module"
)

// plantTree makes directories (a/), links (a>target) and files in a new directory.
func plantTree(t *testing.T, entries string) string {
	t.Helper()
	dir := t.TempDir()
	for entry := range strings.FieldsSeq(entries) {
		var err error
		switch name, target, isLink := strings.Cut(entry, ">"); {
		case isLink:
			err = os.Symlink(target, filepath.Join(dir, name))
		case strings.HasSuffix(name, "/"):
			err = os.Mkdir(filepath.Join(dir, name), 0o755)
		default:
			err = os.WriteFile(filepath.Join(dir, name), []byte("old"), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// wantTree compares a directory with a text for plantTree.
func wantTree(t *testing.T, dir, want string) {
	t.Helper()
	var entries []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if target, err := os.Readlink(filepath.Join(dir, name)); err == nil {
			name += ">" + target
		} else if d != nil && d.IsDir() {
			name += "/"
		}
		entries = append(entries, name)
		return err
	})
	if got := strings.Join(entries[1:], " "); err != nil || got != want {
		t.Errorf("the tree has %q, %v; want %q", got, err, want)
	}
}

func TestDeleteDoesWhatItsDryRunSays(t *testing.T) {
	const before = "a/ a/gone b/ b/in c d>logs e/ f>c logs/ logs/x.log logs/y old/ old/z"
	dir, o := plantTree(t, before), &overlordOf{}
	in := o.order(t, dir, dirOf("."), dirOf("a"), o.file("b", "b", 0o644), dirOf("c"), o.file("c/in", "c", 0o644),
		dirOf("d"), blob.Entry{Path: "e", Type: blob.Link, Target: "b"}, o.file("f", "f", 0o644))
	in.Delete, in.Spare, in.DryRun = true, []string{"*.log"}, true

	said, err := o.put(t, in)
	want := strings.Fields("a/gone b/ c d e/ f logs/y old/")
	if err != nil || said.Deleted != 10 || said.Pruned == "" || !reflect.DeepEqual(said.DeletedPaths, want) {
		t.Errorf("the dry run says %+v, %v", said.Report, err)
	}
	wantTree(t, dir, before)

	in.DryRun = false
	if out, err := o.put(t, in); err != nil || !out.Changed || out.Deleted != said.Deleted || out.Bytes != said.Bytes {
		t.Errorf("the copy says %+v, %v", out, err)
	}
	wantTree(t, dir, "a/ b c/ c/in d/ e>b f logs/ logs/x.log")
	if out, err := o.put(t, in); err != nil || out.Changed || out.Written != 0 || out.Deleted != 0 {
		t.Errorf("the next copy says %+v, %v", out, err)
	}
}

func TestIncompleteCopyDeletesNothing(t *testing.T) {
	const before = "a/ a/in extra"
	for name, o := range map[string]*overlordOf{"damaged": {}, "missing": {}} {
		dir, file := plantTree(t, before), o.file("z", "new", 0o644)
		in := o.order(t, dir, dirOf("."), o.file("a", "a", 0o644), file)
		if o.files[*file.Digest] = []byte("bad"); name == "missing" {
			delete(o.files, *file.Digest)
		}
		in.Delete = true
		if _, err := o.put(t, in); err == nil || !strings.Contains(err.Error(), "nothing was deleted") {
			t.Errorf("%s: the error is %v", name, err)
		}
		wantTree(t, dir, before)
	}
}

func TestFileReplacesNoDirectoryWithSparedFiles(t *testing.T) {
	const before = "a/ a/other a/x.log extra"
	for _, spare := range []string{"*.log", "a/"} {
		dir, o := plantTree(t, before), &overlordOf{}
		in := o.order(t, dir, dirOf("."), o.file("a", "a", 0o644))
		in.Delete, in.Spare = true, []string{spare}
		for _, in.DryRun = range []bool{true, false} {
			if _, err := o.put(t, in); err == nil || !strings.Contains(err.Error(), "protected from deletion") {
				t.Errorf("with %s the error is %v", spare, err)
			}
		}
		wantTree(t, dir, before)
	}
}

func TestDeleteRefusesASourceWithoutFiles(t *testing.T) {
	dir, o := plantTree(t, "extra"), &overlordOf{}
	for _, entries := range [][]blob.Entry{{dirOf(".")}, {dirOf("."), dirOf("a")}, {o.file(".", "a", 0o644)}} {
		in := o.order(t, dir, entries...)
		in.Delete = true
		_, err := o.put(t, in)
		if e, ok := errors.AsType[*call.Error](err); !ok || e.Code != call.Invalid {
			t.Errorf("%d entries give %v; want a refusal", len(entries), err)
		}
	}
	wantTree(t, dir, "extra")
}

func TestSparedFilesOfTheSourceAreNotWritten(t *testing.T) {
	dir, o := plantTree(t, ".env extra up/ up/photo"), &overlordOf{}
	in := o.order(t, dir, dirOf("."), o.file(".env", "new", 0o644), o.file("a", "a", 0o644), dirOf("up"),
		o.file("up/keep", "new", 0o644))
	in.Delete, in.Spare = true, []string{"/.env", "/up"}
	if _, err := o.put(t, in); err != nil {
		t.Fatal(err)
	}

	wantTree(t, dir, ".env a up/ up/photo")
	if text, _ := os.ReadFile(dir + "/.env"); string(text) != "old" {
		t.Errorf("the spared file has %q", text)
	}
}

func TestDeleteRefusesALinkToADirectoryAboveItself(t *testing.T) {
	dir, o := plantTree(t, "other site>."), &overlordOf{}
	in := o.order(t, dir+"/site", dirOf("."), o.file("a", "a", 0o644))
	in.Delete = true
	if _, err := o.put(t, in); call.CodeOf(err) != call.Denied {
		t.Errorf("the error is %v; want a refusal", err)
	}
	wantTree(t, dir, "other site>.")
}

func TestDeleteSparesTheStateOfAnotherDaemon(t *testing.T) {
	const before = "agent/ agent/lock agent/minion.key overlord/ overlord/blobs/ overlord/lock overlord/log.key"
	dir, o := plantTree(t, before), &overlordOf{}
	for to, want := range map[string]call.Code{"": call.OK, "/agent": call.Denied, "/overlord/blobs": call.Denied} {
		in := o.order(t, dir+to, dirOf("."), o.file("z", "z", 0o644))
		in.Delete = true
		if _, err := o.put(t, in); call.CodeOf(err) != want {
			t.Errorf("a copy to %q gives %v; want %s", to, err, want)
		}
	}
	wantTree(t, dir, before+" z")
}

func TestLimitCountsAllThatWouldBeDeleted(t *testing.T) {
	const before = "b/ b/in old/ old/z x.log"
	dir, o := plantTree(t, before), &overlordOf{}
	in := o.order(t, dir, dirOf("."), o.file("a", "a", 0o644), o.file("b", "b", 0o644))
	in.Delete, in.Spare = true, []string{"*.log"}
	for _, in.MaxDelete = range []string{"0", "3"} {
		for _, in.DryRun = range []bool{true, false} {
			if out, err := o.put(t, in); err == nil || out.Changed || !strings.Contains(err.Error(), "4 paths") {
				t.Errorf("the limit %s gives %+v, %v", in.MaxDelete, out, err)
			}
			wantTree(t, dir, before)
		}
	}

	in.MaxDelete = "4"
	_, err := o.put(t, in)
	must(t, err)
	wantTree(t, dir, "a b x.log")
}

func TestLimitCoversFilesThatAppearDuringTheCopy(t *testing.T) {
	dir, o := t.TempDir()+"/new", &overlordOf{}
	in := o.order(t, dir, dirOf("."), o.file("a", "a", 0o644))
	in.Delete, in.MaxDelete = true, "0"
	env := &module.Env{Blob: func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
		if digest != in.Manifest {
			must(t, os.WriteFile(dir+"/upload", nil, 0o600))
		}
		return o.blob(ctx, digest, offset)
	}}
	if _, err := put(t.Context(), env, in); err == nil {
		t.Error("the copy has succeeded")
	}
	wantTree(t, dir, "a upload")
}
