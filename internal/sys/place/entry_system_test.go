//go:build system

package place

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/fileop"
	"dominion/internal/sys/selinux"
)

// pretendSELinux runs a command in a mount namespace that has the files of a machine with SELinux. Root can set the
// attribute without it. TestEnforcingMachine has the real one.
const pretendSELinux = `mount -t tmpfs none /sys/fs; mount -t tmpfs none /etc/selinux
	mkdir -p /sys/fs/selinux /etc/selinux/targeted/contexts/files; touch /sys/fs/selinux/enforce
	printf '.*/%s.* %s u:r:%s:s0\n' file -- file dir -d dir link -l link \
		>/etc/selinux/targeted/contexts/files/file_contexts
	DOMINION_PRETENDS_SELINUX=1 exec "$@"`

func TestNewEntriesGetTheLabelOfTheirName(t *testing.T) {
	if os.Getenv("DOMINION_PRETENDS_SELINUX") == "" {
		inside := exec.CommandContext(t.Context(), "unshare", "-m", "sh", "-ec", pretendSELinux, "sh",
			os.Args[0], "-test.run", "^"+t.Name()+"$")
		if out, err := inside.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	dir := tree(t)
	at := func(name string) *Place {
		p, err := Open(dir + "/" + name)
		must(t, err)
		t.Cleanup(func() { p.Close() })
		return p
	}
	for _, name := range []string{"/file-kept", "/file-kept-by-fileop"} {
		put(t, dir+name, "old")
		must(t, unix.Setxattr(dir+name, "security.selinux", []byte("u:r:kept:s0\x00"), 0))
	}

	must(t, WriteFile(dir+"/file-new", nil, As{}))
	must(t, WriteFile(dir+"/file-kept", nil, As{}))
	for _, name := range []string{"/file-by-fileop", "/file-kept-by-fileop"} {
		must(t, fileop.File{Name: dir + name, Mode: 0o600, Label: selinux.LabelReplacement}.Write(nil))
	}
	var batch Batch
	inFolder, err := openFolder(t, dir).In("file-of-batch")
	must(t, err)
	must(t, batch.Add(inFolder, As{New: true}, func(*os.File) error { return nil }))
	must(t, errors.Join(batch.Commit()...))
	must(t, MkdirAll(dir+"/dir-above/dir-below", 0o700))
	must(t, at("link-new").Symlink("file-new"))
	must(t, at("link-replacing").ReplaceWithSymlink("file-kept"))

	if err := at("dir-above").Mkdir(0o700); !errors.Is(err, fs.ErrExist) {
		t.Errorf("Mkdir of a name that is taken = %v; want fs.ErrExist", err)
	}
	must(t, os.Link(dir+"/file-kept", dir+"/swapped"))
	if err := at("file-other").labelEntry("swapped", fs.ModeDir); !errors.Is(err, errChanged) {
		t.Errorf("labelEntry of a draft that was swapped for a hard link = %v; want errChanged", err)
	}

	for want, names := range map[string]string{
		"file": "file-new file-of-batch file-by-fileop", "kept": "file-kept file-kept-by-fileop",
		"dir": "dir-above dir-above/dir-below", "link": "link-new link-replacing",
	} {
		for name := range strings.FieldsSeq(names) {
			value := make([]byte, 100)
			n, err := unix.Lgetxattr(dir+"/"+name, "security.selinux", value)
			if got := string(value[:max(n, 0)]); got != "u:r:"+want+":s0\x00" {
				t.Errorf("%s has the label %q (%v); want the type %s", name, got, err, want)
			}
		}
	}
}
