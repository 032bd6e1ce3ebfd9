//go:build system

package file

import (
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Neither a mount point nor what lies behind one is removed, be it a directory
// of the same file system.
func TestRemoveOfMounts(t *testing.T) {
	dir := tree(t)
	put(t, dir+"/victim/f", "kept")
	put(t, dir+"/d/a/x", "")
	must(t, os.MkdirAll(dir+"/d/m", 0o755))
	runtime.LockOSThread() // never unlocked: the thread ends with the test, and its mounts with it
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED a mount namespace of the test's own needs root: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount(dir+"/victim", dir+"/d/m", "", unix.MS_BIND, ""))
	for _, path := range []string{"/d", "/d/m"} {
		steps(t, dir,
			step{"remove", `{"path":"$D` + path + `","recursive":true,"dry_run":true}`, "", "denied: something is mounted on $D/d/m"},
			step{"remove", `{"path":"$D` + path + `","recursive":true}`, "", "denied: something is mounted on $D/d/m"},
		)
	}
	must(t, unix.Unmount(dir+"/d/m", unix.MNT_DETACH))
	if get(t, dir+"/victim/f") != "kept" {
		t.Error("the victim was removed")
	}
	get(t, dir+"/d/a/x")
	steps(t, dir, step{"remove", `{"path":"$D/d","recursive":true}`, `"removed":4`, ""})
}

func TestOwn(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED giving files away needs root")
	}
	dir := tree(t)
	put(t, dir+"/f", "")
	must(t, os.Mkdir(dir+"/d", 0o755|fs.ModeSticky))
	must(t, os.Symlink("f", dir+"/l"))
	must(t, syscall.Mkfifo(dir+"/p", 0o600))
	steps(t, dir,
		step{"chmod", `{"path":"$D/l","mode":"4711","dry_run":true}`, `{"changed":true}`, ""},
		step{"chmod", `{"path":"$D/l","mode":"4711"}`, `{"changed":true}`, ""},
		step{"chmod", `{"path":"$D/f","mode":"4711"}`, `{"changed":false}`, ""},
		step{"chown", `{"path":"$D/f","owner":"daemon","group":"54321"}`, `{"changed":true}`, ""},
		step{"stat", `{"path":"$D/f"}`, `"mode":"0711","user":"daemon","group":"54321","uid":1,"gid":54321`, ""},
		step{"chown", `{"path":"$D/f","owner":"1"}`, `{"changed":false}`, ""},
		step{"chmod", `{"path":"$D/d","mode":"1777"}`, `{"changed":true}`, ""},
		step{"chown", `{"path":"$D/d","group":"daemon"}`, `{"changed":true}`, ""},
		step{"stat", `{"path":"$D/d"}`, `"mode":"1777"`, ""},
		step{"chown", `{"path":"$D/f"}`, "", "invalid"},
		step{"chmod", `{"path":"$D/p","mode":"0777"}`, "", "a FIFO"},
		step{"chmod", `{"path":"/dev/null","mode":"0777"}`, "", "a device"},
		step{"chmod", `{"path":"$D/none","mode":"0777"}`, "", "no such file"},
	)
}
