//go:build system

package user

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/internal/modules/account/accounttest"
)

// says calls a method, whose answer or error must contain a text.
func (m machine) says(t *testing.T, method string, a args, want string) {
	t.Helper()
	if got := fmt.Sprint(does(t, m)(method, a)); !strings.Contains(got, want) {
		t.Errorf("%s %v = %s; want %s", method, a, got, want)
	}
}

func TestFleetExistingNames(t *testing.T) {
	m := machine{accounttest.Root(t)}
	for _, name := range []string{"1user", "joe@example.org", `EXAMPLE\joe`, "jürgen"} {
		m.says(t, "add", args{"name": name}, "is not a valid name for a new user")
		accounttest.Append(t, m.Machine, "passwd", name+":x:41234:50::/home/x:/bin/sh")
		accounttest.Append(t, m.Machine, "shadow", name+":*:20000::::::")
		m.says(t, "add", args{"name": name, "no_home": true}, `"changed":false,"uid":41234}<nil>`)
		m.says(t, "password", args{"name": name, "hash": hash}, `"changed":true`)
		m.says(t, "lock", args{"name": name}, `"changed":true`)
		m.says(t, "list", args{"uid": 41234}, `"password":"set","locked":true`)
		m.says(t, "remove", args{"name": name}, `"changed":true`)
	}
	accounttest.Append(t, m.Machine, "group", "26:x:700:\nalias:x:700:\ndomain users:x:701:")
	for _, changed := range []string{"true", "false"} {
		m.says(t, "add", args{"name": "bob", "group": "26", "groups": []string{"domain users"}}, changed+`,"uid":1000}<nil>`)
	}
	m.says(t, "list", args{"pattern": "bob"}, `"gid":700`)
}

func TestFleetReadOnly(t *testing.T) {
	m := machine{accounttest.Root(t)}
	runtime.LockOSThread() // the thread and its mounts end with the test
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		t.Skipf("SKIPPED %s: it needs a mount namespace: %v", t.Name(), err)
	}
	if err := firstErr(
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		unix.Mount(m.Root, m.Root, "", unix.MS_BIND, ""),
		unix.Mount("", m.Root, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""),
	); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(m.Root, unix.MNT_DETACH)
	const want = "}failed: /etc is on a read-only file system"
	m.says(t, "add", args{"name": "alice"}, `"changed":false`+want)
	m.says(t, "lock", args{"name": "daemon"}, `"changed":false,"uid":1`+want)
	m.says(t, "password", args{"name": "daemon", "hash": hash}, `"changed":false,"uid":1`+want)
}
