package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/testing/fleettest/wait"
)

// reopenWithSameCounts checks that the counts which decide on refusals and compactions are those of a fresh start.
func reopenWithSameCounts(t *testing.T, j *Journal, dir string) *Journal {
	t.Helper()
	again := reopen(t, j, dir, Options{Now: j.opt.Now})
	if j.unheard != again.unheard || j.live != again.live {
		t.Errorf("%d bytes are unheard and %d live; a fresh start counts %d and %d",
			j.unheard, j.live, again.unheard, again.live)
	}
	return again
}

func TestResultsCountUntilTheyAreStoredOrForgotten(t *testing.T) {
	t.Parallel()
	dir, clock := t.TempDir(), now
	j := open(t, dir, Options{Now: func() time.Time { return clock }})
	stored, refused, unheard := run(t, j, result(1)), receive(t, j), run(t, j, result(2))
	ok(t, j.Finish(refused, result(3)))
	for _, job := range []call.JobID{stored, stored, refused, call.NewJobID(now)} {
		j.Release(job)
	}
	if _, r, _ := j.Find(refused); len(r.Output) > 0 {
		t.Errorf("a stored result stays in memory: %v", r)
	}
	j = reopenWithSameCounts(t, j, dir)
	wantState(t, j, refused, 0)
	wantResult(t, j, unheard, result(2))

	ok(t, j.Finish(receive(t, j), result(4)))
	clock = now.Add(2 * KeepUnheard)
	ok(t, j.Check(call.NewJobID(clock), clock, clock))
	if j.Len() != 0 || j.unheard != 0 || j.live != 0 {
		t.Errorf("%d jobs are left, with %d bytes unheard and %d live", j.Len(), j.unheard, j.live)
	}
}

func TestJobThatNeverStartedLeavesNoTrace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	j := open(t, dir, Options{})
	waits, refused := receive(t, j), receive(t, j)
	ok(t, j.Finish(refused, result(1)))
	if j.Durable() != headerSize {
		t.Errorf("the file has %d bytes; want only its header", j.Durable())
	}
	ok(t, j.rewrite())
	wantState(t, reopen(t, j, dir, Options{}), waits, 0)
}

func TestFinishedStopsAtItsLimit(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	defer j.Close()
	run(t, j, result(1))
	run(t, j, result(2))
	if got := j.Finished("dc1", 1); len(got) != 1 {
		t.Errorf("Finished = %v; want one job", got)
	}
}

func TestNameThatNoRecordCanHoldIsRefused(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	defer j.Close()
	wantCode(t, j.Receive(call.NewJobID(now), now, strings.Repeat("d", 256), "test.touch", now), call.Busy)
}

// A frame that is too large could not be read again, and the whole journal would be set aside.
func TestLargeResultsAreSpreadOverFrames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	j := open(t, dir, Options{})
	big := &fleetpb.Result{Output: make([]byte, maxOutput)}
	jobs := []call.JobID{start(t, j), start(t, j), start(t, j)}
	j.retrySize = 1 << 30 // A compaction would hide the frames of the first round.
	// A record that waits in the next batch stands for a writer that is not scheduled yet.
	for _, job := range jobs[1:] {
		j.writer.AppendLazily(record{kind: kindFinished, job: job, result: big}.joinBatch)
	}
	for _, job := range jobs {
		ok(t, j.Finish(job, big))
	}
	for range 2 {
		j = reopen(t, j, dir, Options{})
		for _, job := range jobs {
			wantResult(t, j, job, big)
		}
		ok(t, j.rewrite())
	}
}

func TestResultsThatShareAFrameAreReadApart(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	defer j.Close()
	stored, job := run(t, j, result(1)), start(t, j)
	j.writer.Lock()
	done := make(chan error)
	go func() { done <- j.Finish(job, result(2)) }()
	wait.Until(t, "the result waits for its turn", func() (isQueued bool) {
		j.writer.AppendLazily(func(b *batch) bool {
			isQueued = slices.ContainsFunc(b.records, func(r record) bool { return r.job == job })
			return false
		})
		return isQueued
	})
	wantState(t, j, job, call.Started)
	j.Release(stored)
	j.writer.Unlock()
	ok(t, <-done)
	wantResult(t, j, job, result(2))
}

func TestFailedCompactionLeavesTheOldFile(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		want   error
		change func(j *Journal)
	}{
		{syscall.EIO, func(j *Journal) { j.sync = func(*os.File) error { return syscall.EIO } }},
		{os.ErrClosed, func(j *Journal) { j.file.Close() }},
		{ErrFile, func(j *Journal) { j.file.WriteAt([]byte("?"), j.offset-1) }},
	} {
		dir := t.TempDir()
		j := open(t, dir, Options{})
		run(t, j, result(1))
		tt.change(j)
		before := string(content(t, dir))
		wantError(t, "rewrite", j.rewrite(), tt.want)
		_, err := os.Stat(filepath.Join(dir, fileNew))
		if string(content(t, dir)) != before || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("after %v the file has changed, or its draft is left: %v", tt.want, err)
		}
		j.Close()
	}
}

func TestFailedCompactionIsLoggedAndNotRetriedAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	opt, log := withLog()
	j := open(t, dir, opt)
	defer j.Close()
	ok(t, os.Mkdir(filepath.Join(dir, fileNew), 0o700))
	j.Release(run(t, j, &fleetpb.Result{Output: make([]byte, smallFile)}))
	for i := range 3 {
		run(t, j, result(i))
	}
	wantLogged(t, log, "journal not compacted", 1)
}

func TestCompactionDropsStoredResultsAndRevivesNoJob(t *testing.T) {
	t.Parallel()
	j := open(t, t.TempDir(), Options{})
	defer j.Close()
	job, withdrawn := run(t, j, result(1)), receive(t, j)
	j.Release(job)
	j.sync = func(*os.File) error { j.Withdraw(withdrawn); return nil }
	ok(t, j.rewrite())
	wantResult(t, j, job, &fleetpb.Result{
		Code: result(1).Code, Detail: "the result was stored by an overlord and is no longer kept on this machine",
	})
	if j.Len() != 1 {
		t.Errorf("%d jobs are known; want the withdrawn one forgotten", j.Len())
	}
}
