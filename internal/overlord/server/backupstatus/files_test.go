package backupstatus

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCore returns a Core with an empty state directory and no store, and its log.
func newCore(t *testing.T, cfg settings.Config) (*core.Core, *bytes.Buffer) {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	log := new(bytes.Buffer)
	return core.New(cfg, dir, slog.New(slog.NewTextHandler(log, nil))), log
}

func TestStartRecordsWhereTheFilesAre(t *testing.T) {
	t.Parallel()
	co, _ := newCore(t, settings.Config{File: "/etc/x/../overlord.yaml", Policy: "rights.yaml"})
	if _, found, err := ReadPlaces(co.Dir); found || err != nil {
		t.Errorf("ReadPlaces before the first start: found %v, %v", found, err)
	}
	must(t, Open(co))
	here, err := os.Getwd()
	must(t, err)
	p, found, err := ReadPlaces(co.Dir)
	if !found || err != nil || p.Config != "/etc/overlord.yaml" || p.Policy != filepath.Join(here, "rights.yaml") {
		t.Errorf("ReadPlaces = %+v, %v, %v", p, found, err)
	}

	// A start on a full disk would otherwise lose the file.
	first, err := co.Dir.Root().Stat(FilePlaces)
	must(t, err)
	must(t, Open(co))
	if second, err := co.Dir.Root().Stat(FilePlaces); err != nil || !os.SameFile(first, second) {
		t.Errorf("the same places were written again: %v", err)
	}
}

func TestPlacesThatCannotBeWrittenDoNotStopTheStart(t *testing.T) {
	t.Parallel()
	co, log := newCore(t, settings.Config{})
	must(t, co.Dir.Root().Mkdir(FilePlaces, 0o700))
	if _, _, err := ReadPlaces(co.Dir); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Errorf("ReadPlaces of a folder: %v", err)
	}
	must(t, Open(co))
	if _, found, err := ReadPlaces(co.Dir); found || err != nil || !strings.Contains(log.String(), "WARN") {
		t.Errorf("found %v, %v, and the log has %q; want no places and a warning", found, err, log)
	}
}

func TestInterruptedRestoreStopsTheStart(t *testing.T) {
	t.Parallel()
	co, _ := newCore(t, settings.Config{})
	coretest.WriteFile(t, co, FileRestoring, "")
	if err := Open(co); err == nil || !strings.Contains(err.Error(), "was interrupted") {
		t.Errorf("Open = %v; want it refused", err)
	}
}

func TestStatusShowsTheSavedHistory(t *testing.T) {
	t.Parallel()
	co, _ := newCore(t, settings.Config{})
	check := func(level, text string) {
		t.Helper()
		if n := Notices(co)[0]; n.Level != level || !strings.Contains(n.Text, text) {
			t.Errorf("notice %v; want %s with %q", n, level, text)
		}
	}
	check(apipb.NoticeAdvice, "no backup has been made")
	must(t, History{Made: time.Now().Add(-50 * time.Hour), File: "/mnt/a"}.Save(co.Dir))
	check(apipb.NoticeInfo, "2d old: /mnt/a")
	coretest.WriteFile(t, co, FileHistory, "{")
	check(apipb.NoticeWarning, "create a new backup")
}

func TestTimerCountsOnlyForTheOverlordOfTheDefaultConfiguration(t *testing.T) {
	defer func(link string) { timerLink = link }(timerLink)
	timerLink = filepath.Join(t.TempDir(), Timer)
	must(t, os.Symlink("unit", timerLink))
	for file, want := range map[string]string{settings.DefaultConfig: "each night", "other.yaml": "backup --help"} {
		co, _ := newCore(t, settings.Config{File: file})
		if n := Notices(co)[0]; !strings.Contains(n.Text, want) {
			t.Errorf("with %s: %q; want %q", file, n.Text, want)
		}
	}
}

func TestBackupIsPutOnTheAuditLog(t *testing.T) {
	t.Parallel()
	co, faults := coretest.OpenWithFaults(t)
	ctx := caller.With(t.Context(), caller.Caller{Identity: pki.Identity{Name: caller.Root}, Local: true})
	for encrypted, want := range map[bool]string{false: "sha256:ab", true: "sha256:ab, encrypted"} {
		faults.Sweep(t, "RecordBackup", func() error {
			req := &apipb.RecordBackupRequest{File: "/mnt/a", Sha256: "ab", Encrypted: encrypted}
			_, err := API{co}.RecordBackup(ctx, req)
			return err
		})
		row, err := co.Storage.DB.Record(ctx, co.Storage.LogSize()-1)
		must(t, err)
		r, err := audit.Decode(row.Leaf)
		if err != nil || r.Actor != "local/root" || r.Subject != "/mnt/a" || r.Detail != want {
			t.Errorf("record %v, %v; want the detail %q", r, err, want)
		}
	}
}
