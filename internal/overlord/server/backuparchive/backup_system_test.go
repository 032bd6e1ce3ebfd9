//go:build system

package backuparchive_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/api/apipb"
	"dominion/internal/overlord/server/backuparchive"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/pgurl"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/smalldisk"
)

func (h *host) wantNotice(level, text string) {
	h.t.Helper()
	resp, err := h.Conn.Fleet.Status(h.t.Context(), &apipb.StatusRequest{})
	must(h.t, err)
	if !slices.ContainsFunc(resp.Notices, func(n *apipb.Notice) bool {
		return n.Subject == "backup" && n.Level == level && strings.Contains(n.Text, text)
	}) {
		h.t.Fatalf("notices %v; want %s with %q", resp.Notices, level, text)
	}
}

func query(t *testing.T, file, text string) string {
	t.Helper()
	if _, err := exec.LookPath("sqlite3"); err != nil {
		t.Skip("SKIPPED: it needs sqlite3")
	}
	out, err := exec.Command("sqlite3", file, text).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", text, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestEmptyHostGetsEverythingBack(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	write(t, h.State+"/map", "{}\n", 0o600)
	write(t, h.dir+"/hooks/event/mail", "#!/bin/sh\nexec /opt/no/dominion hook send \"$0\"\n", 0o700)
	write(t, h.State+"/notes/todo", "", 0o600)
	h.wantNotice(apipb.NoticeAdvice, "no backup has been made")
	made := h.mustBackUp()
	h.wantNotice(apipb.NoticeInfo, "on the overlord's own disk")
	if info, err := os.Stat(h.archive); err != nil || info.Mode() != 0o600 || info.Size() != made.Size {
		t.Errorf("the archive is %v, %v; want mode 0600 and %d bytes", info, err, made.Size)
	}
	for _, path := range []string{h.State + "/notes", h.State + "/perceus/vnfs/debian", "/bin/true"} {
		if !slices.ContainsFunc(made.LeftOut, func(o backuparchive.Omission) bool { return o.Path == path }) {
			t.Errorf("%s is not among the omissions %v", path, made.LeftOut)
		}
	}
	made, err := h.backUp(backuparchive.Options{File: h.archive, Capsules: true})
	must(t, err)
	h.setGroup("later")
	h.Down()
	want, pin := h.files(), h.Pin
	must(t, os.RemoveAll(h.dir))

	r, err := h.restoreWith(t.Context(), backuparchive.RestoreOptions{})
	must(t, err)
	if len(r.Missing) != 2 || r.Missing[0].Path != "/opt/no/python" || r.Missing[1].Path != "/opt/no/dominion" {
		t.Errorf("the host is said to lack %v; want an interpreter and a hook's program", r.Missing)
	}
	got := h.files()
	const leftOut = "address places backups had-policy store.mark store.reserve overlord.sock notes notes/todo blobs blobs.sections"
	for name := range strings.FieldsSeq(leftOut) {
		if _, there := got["/state/"+name]; there {
			t.Errorf("%s was restored", name)
		}
		delete(want, "/state/"+name)
	}
	for _, name := range []string{"", "/etc", "/state/store.db", "/state/checkpoint"} {
		delete(want, name)
		delete(got, name)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("restored files:\n%.3000s", diff)
	}
	at := query(t, h.State+"/store.db", "SELECT value FROM meta WHERE name = 'restored'")
	if at != made.Time.Format(time.RFC3339) {
		t.Errorf("the store is marked with %q; want the time %v", at, made.Time)
	}
	h.start()
	h.wantGroups("before")
	if h.Pin != pin {
		t.Errorf("the restored overlord has the pin %s; want %s", h.Pin, pin)
	}
}

func TestStoreMovesBetweenEngines(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	passwords := filepath.Join(t.TempDir(), "pgpass")
	write(t, passwords, "*:*:*:*:secret\n", 0o600)
	url := pgurl.WithFiles(server.Database(), map[string]string{"passfile": passwords})
	h := newHost(t, t.TempDir(), "store: '"+url+"'\n")
	server.SQL("d1", "SET ROLE dominion; CREATE TABLE report (n int)")
	made := h.mustBackUp()
	if !slices.ContainsFunc(made.LeftOut, func(o backuparchive.Omission) bool { return o.Path == "table report" }) {
		t.Errorf("the omissions %v lack another program's table", made.LeftOut)
	}
	h.setGroup("later")
	elsewhere := filepath.Join(t.TempDir(), "state")
	wantError(t, h.restore(backuparchive.RestoreOptions{State: elsewhere, ReplaceStore: true}),
		"another overlord uses the store")
	if fleettest.Exists(elsewhere + "/restoring") {
		t.Error("a restore that changed nothing counts as unfinished")
	}
	h.Down()

	must(t, errors.Join(os.RemoveAll(h.dir), os.Remove(passwords)))
	wantError(t, h.restore(backuparchive.RestoreOptions{Replace: true}), "already contains a store")
	must(t, h.restore(backuparchive.RestoreOptions{KeepStore: true}))
	if !fleettest.Exists(passwords) {
		t.Error("the password file is not back")
	}
	h.start()
	h.wantGroups("before", "later")
	h.Down()

	r, err := h.restoreWith(t.Context(), backuparchive.RestoreOptions{Replace: true, ReplaceStore: true})
	must(t, err)
	if n := server.SQL("d1", "SELECT count(*) FROM "+r.AsideSchema+".machine_groups"); n != "2" {
		t.Errorf("the old tables have %s groups; want 2", n)
	}
	for _, opt := range []backuparchive.RestoreOptions{
		{}, {SQLite: true, Replace: true}, {Store: server.Database(), Replace: true},
	} {
		if opt.Replace {
			must(t, h.restore(opt))
			if got := h.config().Store; got != opt.Store {
				t.Errorf("the configuration names the store %q; want %q", got, opt.Store)
			}
		}
		h.start()
		h.wantGroups("before")
		h.Down()
		h.mustBackUp() // of a stopped overlord; the next round restores it into the other engine
	}
}

func TestDamagedLogIsSavedAndReported(t *testing.T) {
	t.Parallel()
	h := newHost(t, t.TempDir(), "")
	h.setGroup("second")
	h.Down()
	query(t, h.State+"/store.db", "UPDATE records SET leaf = x'00' WHERE idx = 0")
	made, err := h.backUp(backuparchive.Options{File: h.archive})
	wantError(t, err, "was written, but its audit log fails verification")
	s, err := backuparchive.Verify(t.Context(), backuparchive.Archive{File: made.File, Progress: quiet}, t.TempDir())
	if err != nil || s.AuditProblem == "" {
		t.Errorf("Verify = %+v, %v; want the log's problem", s, err)
	}
}

func TestBackupLeavesRoomOnTheStoresDisk(t *testing.T) {
	t.Parallel()
	disk := smalldisk.New(t, "40m")
	h := newHost(t, disk+"/host", "backup: {dir: "+disk+"/daily}\n")
	noise := make([]byte, 4<<20)
	rand.Read(noise)
	write(t, h.dir+"/modules/large", string(noise), 0o600)
	for _, spare := range []int64{3 << 20, 64 << 10} { // too little for the archive, and then for the store's copy
		free, total, _ := diskfree.Of(disk)
		write(t, fmt.Sprint(disk, "/filler", spare), strings.Repeat("x", int(free-total/20-spare)), 0o600)
		_, err := h.backUp(backuparchive.Options{})
		wantError(t, err, "not enough disk space")
		h.wantNotice(apipb.NoticeWarning, "not enough disk space")
		if left, _ := filepath.Glob(disk + "/daily/*"); len(left) > 0 {
			t.Errorf("a failed backup left %q", left)
		}
	}
	h.mustBackUp() // to another disk, which also takes the scratch files
	h.wantNotice(apipb.NoticeWarning, "the last backup is")

	must(t, os.Remove(fmt.Sprint(disk, "/filler", 3<<20)))
	_, err := h.backUp(backuparchive.Options{})
	must(t, err)
	h.mustBackUp()
	h.wantNotice(apipb.NoticeInfo, h.archive)
}
