package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dominion/call"
)

func wantError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v; want %v", what, err, want)
	}
}

func wantWords(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("the error is %v; want %q", err, words)
	}
}

func TestOpenReportsWhatIsInItsWay(t *testing.T) {
	t.Parallel()
	for folder, want := range map[string]error{fileName: syscall.EISDIR, fileNew: syscall.ENOTEMPTY} {
		dir := t.TempDir()
		ok(t, os.MkdirAll(filepath.Join(dir, folder, "full"), 0o700))
		_, err := Open(dir, Options{})
		wantError(t, folder, err, want)
	}
	_, err := Open(filepath.Join(put(t, nil), fileName), Options{})
	wantWords(t, err, "open journal: mkdir")
}

func TestRepairThatFailsIsReported(t *testing.T) {
	t.Parallel()
	damage := &damageError{what: "noise"}
	for _, tt := range []struct {
		remove, folder string
		repair         func(j *Journal) error
		want           error
	}{
		{remove: fileName, repair: func(j *Journal) error { return j.setAside(damage) }, want: fs.ErrNotExist},
		{folder: fileNew, repair: func(j *Journal) error { return j.setAside(damage) }, want: syscall.EISDIR},
		{remove: fileName, folder: fileName, repair: (*Journal).begin, want: fs.ErrExist},
		{repair: func(j *Journal) error { return j.checkTail(0, headerSize, damage, true) }, want: os.ErrClosed},
	} {
		j := open(t, t.TempDir(), Options{})
		ok(t, j.file.Close())
		if tt.remove != "" {
			ok(t, j.dir.Remove(tt.remove))
		}
		if tt.folder != "" {
			ok(t, j.dir.Mkdir(tt.folder, 0o700))
		}
		wantError(t, "the repair", tt.repair(j), tt.want)
		j.Close()
	}
}

func TestUnfinishedReportsAJournalThatItCannotRead(t *testing.T) {
	t.Parallel()
	for dir, want := range map[string]error{t.TempDir(): fs.ErrNotExist, put(t, []byte("noise")): ErrFile} {
		_, err := Unfinished(dir)
		wantError(t, "Unfinished", err, want)
	}
}

func TestWriteThatCannotBeUndoneStopsTheJournal(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	defer j.Close()
	job := receive(t, j)
	ok(t, j.file.Close())
	wantCode(t, j.Start(job), call.Unavailable)
	wantWords(t, j.Trouble(), "repair the disk")
	j.Withdraw(job)
	wantState(t, j, job, 0)
}

func TestStoppedJournalWritesNothingMore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	j := open(t, dir, Options{})
	stored, job := run(t, j, result(1)), receive(t, j)
	j.sync = func(*os.File) error { return syscall.EIO }
	wantCode(t, j.Start(job), call.Unavailable)
	j.sync = datasync
	before := string(content(t, dir))
	j.Release(stored)
	ok(t, j.Close())
	if string(content(t, dir)) != before {
		t.Error("the file has changed after the disk lost data")
	}
}

func TestClosedJournalTakesNoJob(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	ok(t, j.Close())
	wantWords(t, j.Receive(call.NewJobID(now), now, "dc1", "test.touch", now), "journal is closed")
}

func TestSyncHoldsASlotOfTheLimiter(t *testing.T) {
	t.Parallel()
	limiter, held := NewLimiter(2), 0
	j := open(t, t.TempDir(), Options{Sync: limiter})
	defer j.Close()
	j.sync = func(*os.File) error { held = len(limiter); return nil }
	if start(t, j); held != 1 || len(limiter) != 0 {
		t.Errorf("%d slots are held during the sync, and %d after it", held, len(limiter))
	}
}

func TestResultThatChangedOnDiskIsNotReported(t *testing.T) {
	t.Parallel()
	for words, other := range map[string][]byte{
		"record of type":           []byte("F" + strings.Repeat("noise", 5)),
		"found a different record": endOf(call.NewJobID(now), result(1))[4:],
	} {
		j := open(t, t.TempDir(), Options{})
		job := run(t, j, result(1))
		_, err := j.file.WriteAt(other, j.entries[job].offset)
		ok(t, err)
		_, _, err = j.Find(job)
		wantWords(t, err, words)
		ok(t, j.Close())
	}
}
