//go:build system

package modules_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/internal/modules/account/accounttest"
)

// isolate gives the test's thread, and the programs that it starts, a machine whose
// directories are those below root where it has them.
func isolate(t *testing.T, root string, dirs ...string) {
	t.Helper()
	runtime.LockOSThread() // never unlocked: the thread ends with the test, and its mounts with it
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED %s: a mount namespace of the test's own needs root: %v", t.Name(), err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		if err := unix.Mount(filepath.Join(root, dir), dir, "", unix.MS_BIND, ""); err != nil {
			t.Fatalf("%s: %v", dir, err)
		}
	}
}

// hasLine wants a line in a file that begins so.
func hasLine(t *testing.T, file, line string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil || !strings.Contains("\n"+string(text), "\n"+line) {
		t.Errorf("%s is, %v\n%s\nwant %s", file, err, text, line)
	}
}

func TestFleetUsers(t *testing.T) {
	isolate(t, accounttest.Root(t).Root, "/etc", "/home")
	m := newMachine(t)
	for _, test := range []struct {
		want, name string
		args       []any
		file, line string // afterwards the file has a line that begins so
	}{
		{`true`, "users.group_add", []any{"web", "2000"}, "group", "web:x:2000:"},
		{`false`, "users.group_add", []any{"web"}, "", ""},
		{`false`, "users.group_add", []any{"www", 2000}, "", ""},
		{`true`, "users.group_add_non_unique", []any{"www", 2000}, "group", "www:x:2000:"},
		{`[true, false, true]`, "users.groups_add", []any{"a", "web", "b"}, "group", "b:"},
		{`[true, false]`, "users.groups_del", []any{"a", "nosuch"}, "", ""},
		{`false`, "users.group_set_gid", []any{"b", 26}, "", ""},
		{`true`, "users.group_set_gid_non_unique", []any{"b", 26}, "group", "b:x:26:"},
		{`false`, "users.group_set_groupname", []any{"b", "web"}, "", ""},
		{`true`, "users.group_set_groupname", []any{"b", "c"}, "group", "c:x:26:"},
		{`true`, "users.group_del", []any{"c"}, "", ""},
		{`true`, "users.user_add", []any{"alice"}, "passwd", "alice:x:1000:"},
		{`false`, "users.user_add", []any{"alice"}, "", ""},
		{`false`, "users.user_add", []any{"-bad"}, "", ""},
		{`[true, false, true]`, "users.users_add", []any{"bob", "alice", "carol"}, "passwd", "carol:x:1002:"},
		{`[true, false]`, "users.users_set_shell", []any{"/bin/zsh", "alice", "nosuch"}, "", ""},
		{`true`, "users.user_set_shell", []any{"alice", "/bin/sh"}, "", ""},
		{`true`, "users.user_set_comment", []any{"alice", "Alice A"}, "", ""},
		{`true`, "users.user_set_home", []any{"alice", "/home/a"}, "passwd", "alice:x:1000:1000:Alice A:/home/a:/bin/sh"},
		{`true`, "users.user_set_comment", []any{"alice", ""}, "", ""},
		{`true`, "users.user_set_gid", []any{"alice", "26"}, "passwd", "alice:x:1000:26::/home/a:/bin/sh"},
		{`false`, "users.user_set_gid", []any{"alice", 77}, "", ""},
		{`[true, true]`, "users.users_set_group", []any{"staff", "alice", "bob"}, "passwd", "bob:x:1001:50:"},
		{`[true, false, true]`, "users.users_add_to_group", []any{"tape", "alice", "nosuch", "alice"}, "group", "tape:x:26:alice"},
		{`true`, "users.user_set_uid", []any{"alice", 1234}, "", ""},
		{`false`, "users.user_set_uid", []any{"alice", 0}, "", ""},
		{`true`, "users.user_set_uid_non_unique", []any{"alice", 1001}, "", ""},
		{`true`, "users.user_set_uid", []any{"alice", 1000}, "", ""},
		{`true`, "users.user_move_home", []any{"bob", "/home/b"}, "passwd", "bob:x:1001:50::/home/b:"},
		{`true`, "users.passwd", []any{"alice", "secret"}, "shadow", "alice:$6$"},
		{`false`, "users.passwd", []any{"nosuch", "secret"}, "", ""},
		{`true`, "users.user_lock", []any{"alice"}, "shadow", "alice:!$6$"},
		{`[true, false, false]`, "users.users_unlock", []any{"alice", "bob", "nosuch"}, "shadow", "alice:$6$"},
		{`[true]`, "users.users_set_inactive", []any{"7", "alice"}, "", ""},
		{`[true]`, "users.users_set_expiredate", []any{"2030-01-02", "alice"}, "", ""},
		{`true`, "users.user_set_inactive", []any{"alice", -1}, "", ""},
		{`true`, "users.user_set_expiredate", []any{"alice", ""}, "", ""},
		{`true`, "users.user_set_loginname", []any{"bob", "rob"}, "passwd", "rob:x:1001:"},

		{`true`, "users.user_exists", []any{"alice"}, "", ""},
		{`false`, "users.user_exists", []any{"al*"}, "", ""},
		{`false`, "users.user_exists", []any{nil}, "", ""},
		{`[true, false]`, "users.uids_exist", []any{1000, "77"}, "", ""},
		{`["alice", "x", 1000, 50, "", "/home/a", "/bin/sh"]`, "users.user_info", []any{"alice"}, "", ""},
		{`[["tape", "x", 26, ["alice"]], false]`, "users.gids_info", []any{"26", 77}, "", ""},
		{`1000`, "users.user_to_uid", []any{"alice"}, "", ""},
		{`["alice", false]`, "users.uids_to_users", []any{1000, 77}, "", ""},
		{`[26, 50]`, "users.groups_to_gids", []any{"tape", "staff"}, "", ""},
		{`"tape"`, "users.gid_to_group", []any{26}, "", ""},
		{`["root", "daemon", "alice", "rob", "carol"]`, "users.users_list", nil, "", ""},
		{`[0, 1, 1000, 1001, 1002]`, "users.uid_list", nil, "", ""},
		{`{"func.minion.modules.users.group_list": ["staff"]}`, "users.grep", []any{" STA "}, "", ""},

		{`false`, "users.user_del", []any{"alice", "all"}, "passwd", "alice:"},
		{`true`, "users.user_del", []any{"alice", "force", "remove"}, "", ""},
		{`[true, false]`, "users.users_del", []any{"rob", "alice"}, "", ""},
		{`["root", "daemon", "carol"]`, "users.user_list", nil, "", ""},
	} {
		m.gives(t, test.want, test.name, test.args...)
		if test.file != "" {
			hasLine(t, "/etc/"+test.file, test.line)
		}
	}
	m.fails(t, `failed: exceptions.ValueError: invalid literal for int(): "x"`, "users.uid_exists", "x")
	if rows, err := m.call(t, "users.groups_inventory"); err != nil || len(rows.([]any)) < 5 {
		t.Errorf("the inventory is %v, %v", rows, err)
	}
}
