package copy

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dominion/blob"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func accessAt(t *testing.T, path string) access {
	t.Helper()
	info, err := os.Lstat(path)
	must(t, err)
	return accessOf(info)
}

// The source has the content "new" and the mode 0600.
func TestPutModeAndOwner(t *testing.T) {
	for name, tt := range map[string]struct {
		old                string
		from, to           access
		mode, owner, group string
		asHere             bool
		says               string
	}{
		"mode stays":                {old: "old", from: access{mode: 0o644}, to: access{mode: 0o644}, says: "content, mode stays 0644"},
		"only the time":             {old: "new", from: access{mode: 0o644}, to: access{mode: 0o644}},
		"mode given":                {old: "old", from: access{mode: 0o644}, mode: "0640", to: access{mode: 0o640}, says: "content, mode 0644 -> 0640"},
		"only the mode":             {old: "new", from: access{mode: 0o644}, mode: "source", to: access{mode: 0o600}, says: "mode 0644 -> 0600"},
		"setuid goes":               {old: "old", from: access{mode: 0o4755}, to: access{mode: 0o755}, says: "content, mode 4755 -> 0755"},
		"setuid stays":              {old: "new", from: access{mode: 0o4755}, to: access{mode: 0o4755}},
		"as here":                   {old: "old", from: access{mode: 0o644}, asHere: true, to: access{mode: 0o600}, says: "content, mode 0644 -> 0600"},
		"binary":                    {old: "\x00", from: access{mode: 0o600}, to: access{mode: 0o600}, says: "content, no diff (not UTF-8 text)"},
		"large":                     {old: strings.Repeat("x", maxText+1), from: access{mode: 0o600}, to: access{mode: 0o600}, says: "content, no diff (more than 4 MiB)"},
		"owner stays":               {old: "old", from: access{0o600, 54321, 54322}, to: access{0o600, 54321, 54322}, says: "content"},
		"group given":               {old: "old", from: access{0o600, 54321, 54322}, group: "root", to: access{0o600, 54321, 0}, says: "content, owner 54321:54322 -> 54321:root"},
		"no setuid for a new owner": {old: "new", from: access{0o4755, 54321, 0}, owner: "root", to: access{mode: 0o755}, says: "mode 4755 -> 0755, owner 54321:root -> root:root"},
	} {
		if tt.from.uid != 0 && os.Geteuid() != 0 {
			continue // Only root can give a file away.
		}
		t.Run(name, func(t *testing.T) {
			uid, gid := os.Geteuid(), os.Getegid()
			if tt.from.uid == 0 {
				tt.from.uid, tt.from.gid, tt.to.uid, tt.to.gid = uid, gid, uid, gid
			}
			path, o := filepath.Join(t.TempDir(), "f"), &overlordOf{}
			must(t, errors.Join(os.WriteFile(path, []byte(tt.old), 0o600), os.Chown(path, tt.from.uid, tt.from.gid), syscall.Chmod(path, tt.from.mode)))
			e := o.file(".", "new", 0o600)
			if tt.asHere {
				e.Owner = &blob.Owner{UID: uint32(uid), GID: uint32(gid)}
			}
			in := o.order(t, path, e)
			in.Mode, in.Owner, in.Group = tt.mode, tt.owner, tt.group
			for i, want := range []access{tt.from, tt.to} {
				in.DryRun, in.Diff = i == 0, true
				out, err := o.put(t, in)
				says := strings.TrimPrefix(strings.Join(out.Changes, "\n"), path+": ")
				if got := accessAt(t, path); err != nil || got != want || says != tt.says || out.Changed != (says != "") {
					t.Errorf("dry run %t: %+v, %v, and the file has %+v; want %q and %+v", in.DryRun, out, err, got, tt.says, want)
				}
			}
			if out, err := o.put(t, in); err != nil || out.Written != 0 {
				t.Errorf("again: %+v, %v", out, err)
			}
		})
	}
}

func TestPutModeIsForFiles(t *testing.T) {
	dir, o := t.TempDir(), &overlordOf{}
	must(t, os.Mkdir(dir+"/old", 0o700))
	in := o.order(t, dir, dirOf("."), dirOf("new"), o.file("new/f", "f", 0o600), dirOf("old"))
	in.Mode = "0640"
	_, err := o.put(t, in)
	must(t, err)
	for name, want := range map[string]uint32{"/new": 0o755, "/new/f": 0o640, "/old": 0o700} {
		if got := accessAt(t, dir+name).mode; got != want {
			t.Errorf("%s has mode %o; want %o", name, got, want)
		}
	}
}

func TestPutGoesOnAfterAFailure(t *testing.T) {
	dir, o := t.TempDir(), &overlordOf{}
	must(t, errors.Join(os.Mkdir(dir+"/a", 0o755), os.WriteFile(dir+"/d", nil, 0o600)))
	in := o.order(t, dir, dirOf("."), o.file("a", "a", 0o644), dirOf("d"), dirOf("d/e"), o.file("d/e/f", "f", 0o644), o.file("z", "z", 0o644))
	for _, written := range []int{1, 0} {
		out, err := o.put(t, in)
		if err == nil || len(out.Failed) != 2 || out.Written != written || out.Changed != (written > 0) {
			t.Errorf("%+v, %v; want two failures and %d written", out, err, written)
		}
	}
	if got := inDir(t, dir); !slices.Equal(got, []string{"a", "d", "z"}) {
		t.Errorf("the directory has %q", got)
	}
}

func TestAgentWithoutRootFillsANewReadOnlyDirectory(t *testing.T) {
	if os.Geteuid() == 0 {
		again := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run="+t.Name())
		again.Dir, again.Env = "/", []string{}
		again.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	o, to, closed := new(overlordOf), t.TempDir(), dirOf("d")
	closed.Mode = 0o555
	defer os.Chmod(to+"/d", 0o700)
	_, err := o.put(t, o.order(t, to, dirOf("."), closed, o.file("d/f", "text", 0o444)))
	if must(t, err); accessAt(t, to+"/d").mode != 0o555 || accessAt(t, to+"/d/f").mode != 0o444 {
		t.Error("the modes are not those of the source")
	}
}

func TestModeForFilesOpensNoPrivateDirectory(t *testing.T) {
	for name, tt := range map[string]struct {
		source, old uint32 // old is 0 for a new directory.
		mode        string
		warns       bool
	}{
		"a private source":          {source: 0o700, mode: "0644"},
		"a source for one group":    {source: 0o750, mode: "0755"},
		"a mode for one group":      {source: 0o700, mode: "0640"},
		"a public source":           {source: 0o755, mode: "0644"},
		"a private one stays":       {source: 0o700, old: 0o700, mode: "0644"},
		"a public one stays":        {source: 0o700, old: 0o755, mode: "0644"},
		"the source's private mode": {source: 0o700, mode: "source"},
		"the source's public mode":  {source: 0o755, old: 0o700, mode: "source", warns: true},
		"no mode":                   {source: 0o755, old: 0o700},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			if tt.old != 0 {
				must(t, os.Mkdir(top+"/d", 0o700))
				must(t, syscall.Chmod(top+"/d", tt.old))
			}
			o := new(overlordOf)
			dir := dirOf("d")
			dir.Mode = tt.source
			in := o.order(t, top, dirOf("."), dir, o.file("d/f", "text", 0o600))
			in.Mode = tt.mode

			for _, in.DryRun = range []bool{true, false} {
				out, err := o.put(t, in)
				must(t, err)
				if tt.warns != (out.Warning != "") || tt.warns && !strings.Contains(out.Warning, top+"/d ") {
					t.Errorf("dry run %t: the warning is %q; want one: %t", in.DryRun, out.Warning, tt.warns)
				}
			}
			wasOpen := cmp.Or(tt.old, tt.source)&0o001 != 0
			if got := accessAt(t, top+"/d").mode; (got&0o007 != 0) != (wasOpen || tt.warns) {
				t.Errorf("the directory has the mode %04o", got)
			}
		})
	}
}
