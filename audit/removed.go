package audit

import (
	"cmp"
	"slices"

	"dominion/call"
)

// maxGone is the default of VerifyOptions.MaxGone. It takes about 50 MB.
const maxGone = 1 << 20

// noteMissing notes that a job, or one of its results, is missing. A later record has to explain that.
func (v *verifier) noteMissing(i int64, job call.JobID) error {
	if _, known := v.gone[job]; known {
		return nil
	}
	v.gone[job] = i
	if len(v.gone) < cmp.Or(v.opt.MaxGone, maxGone) {
		return nil
	}
	return v.checkRemovals()
}

// checkRemovals returns a problem if anything was removed and no record explains it.
func (v *verifier) checkRemovals() error {
	if len(v.dropped) == 0 && len(v.gone) == 0 && v.emptied < v.below {
		return nil
	}
	for seen := int64(-1); ; seen = v.emptied {
		if err := v.lookAhead(); err != nil {
			return err
		}
		if v.emptied < v.below {
			break
		}
		if v.emptied == seen { // otherwise content was pruned while we read, and a later record explains it
			if err := v.firstEmptied(); err != nil {
				return err
			}
			break
		}
	}
	if job, i := earliestJob(v.gone, v.below); i >= 0 {
		return bad(i, "record %d: job %s or one of its results is missing from the store, and the audit log has no "+
			"record of its removal", i, job)
	}
	if job, i := earliestJob(v.dropped, v.below); i >= 0 {
		return bad(i, "record %d: the stored output of job %s was removed, and the audit log has no record of its "+
			"removal", i, job)
	}
	clear(v.gone)
	clear(v.dropped)
	return nil
}

// lookAhead reads the unchecked records up to the current end of the log, because they may explain
// removals since the verification began. The newest checkpoint must cover them.
func (v *verifier) lookAhead() error {
	note, size, err := v.log.LogHead(v.ctx)
	if err != nil {
		return err
	}
	head, err := v.open(note)
	if err != nil {
		return bad(-1, "cannot verify the newest stored checkpoint: %v", err)
	}
	tree, next := v.tree.Clone(), v.tree.Size()
	for row, err := range v.log.LogRows(v.ctx, next, size) {
		if err != nil {
			return err
		}
		r, err := Decode(row.Leaf)
		if err != nil || len(row.Leaf) > 0 && LeafHash(row.Leaf) != row.Hash {
			return bad(row.Index, "record %d was changed", row.Index)
		}
		if len(row.Leaf) == 0 {
			v.emptied = max(v.emptied, row.Index)
		}
		v.explain(r)
		tree.Append(nil, row.Hash)
	}
	if tree.Size() != head.Size || tree.Root() != head.Root {
		return bad(next, "records %d to %d do not match the newest stored checkpoint", next, head.Size-1)
	}
	return nil
}

// explain marks the removals that r records as explained.
func (v *verifier) explain(r *Record) {
	if r.GetAction() == ActionDropped {
		delete(v.dropped, r.GetSubject())
	}
	if index, hash, ok := RedactedRecord(r); ok {
		v.redacted[index] = hash
	}
	for id := range slices.Chunk(r.GetPruned().GetJobs(), len(call.JobID{})) {
		if len(id) == len(call.JobID{}) {
			delete(v.gone, call.JobID(id))
		}
	}
	v.below = max(v.below, int64(min(r.GetPruned().GetRecords(), maxSize)))
}

// firstEmptied returns a problem for the first record whose missing content is unexplained.
func (v *verifier) firstEmptied() error {
	for row, err := range v.log.LogRows(v.ctx, v.below, v.emptied+1) {
		if err != nil {
			return err
		}
		if hash, ok := v.redacted[row.Index]; len(row.Leaf) == 0 && (!ok || hash != row.Hash) {
			return bad(row.Index, "record %d: its content was removed, and the audit log has no record of its "+
				"removal", row.Index)
		}
	}
	return nil
}

// earliestJob returns the job with the lowest index that is at least below, or index -1. It skips earlier
// records: they, and the records that explained them, may have been pruned meanwhile.
func earliestJob[J comparable](jobs map[J]int64, below int64) (job J, index int64) {
	index = -1
	for j, i := range jobs {
		if i >= below && (index < 0 || i < index) {
			job, index = j, i
		}
	}
	return job, index
}
