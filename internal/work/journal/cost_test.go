package journal

import (
	"errors"
	"os"
	"testing"
	"time"

	"dominion/call"
)

func TestJobCostsTwoSyncs(t *testing.T) {
	j, syncs := open(t, t.TempDir(), Options{}), 0
	j.sync = func(*os.File) error {
		syncs++
		return nil
	}

	job := call.NewJobID(now)
	err := j.Receive(job, now.Add(time.Hour), "dc1", "test.touch", now)
	if err := errors.Join(err, j.Start(job), j.Finish(job, result(0))); err != nil || syncs != 2 {
		t.Errorf("a job takes %d syncs, with the error %v; want one for its start and one for its result", syncs, err)
	}
}

func TestNewestMemoIsDurableWithAResultAndSurvivesCompaction(t *testing.T) {
	dir, memo := t.TempDir(), "first"
	opt := Options{Memo: func() []byte { return []byte(memo) }}
	j := open(t, dir, opt)
	run(t, j, result(0))
	memo = "second"
	job := run(t, j, result(1))
	memo = ""
	run(t, j, result(2))

	j = reopen(t, j, dir, opt)
	ok(t, j.rewrite())
	j = reopen(t, j, dir, opt)
	if got := string(j.Memo()); got != "second" || j.Len() != 3 {
		t.Errorf("the journal has the memo %q and %d jobs; want the second and 3", got, j.Len())
	}
	wantResult(t, j, job, result(1))
	wantCode(t, j.Receive(call.JobID{}, now.Add(time.Hour), "dc1", "test.touch", now), call.Invalid)
}
