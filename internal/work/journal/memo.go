package journal

import (
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
)

// MaxMemo is the size of the largest memo, in bytes.
const MaxMemo = 64 << 10

// Memo returns the newest bytes of Options.Memo that are in the file, or nil.
func (j *Journal) Memo() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.memo
}

// newMemoRecord returns a memo as the result of a job that has no start, which released programs skip.
func newMemoRecord(memo []byte) record {
	return record{kind: kindFinished, job: call.JobID{}, result: &fleetpb.Result{Output: memo}}
}

func (r record) isMemo() bool { return r.kind == kindFinished && r.job.IsZero() }

// addMemo adds the present memo to a batch that has a result, and returns it. The caller holds the writer's lock.
func (j *Journal) addMemo(b *batch) []byte {
	hasResult := slices.ContainsFunc(b.records, func(r record) bool { return r.kind == kindFinished })
	if j.opt.Memo == nil || !hasResult {
		return nil
	}
	memo := j.opt.Memo()
	if len(memo) == 0 || len(memo) > MaxMemo {
		return nil
	}
	b.add(newMemoRecord(memo))
	return memo
}
