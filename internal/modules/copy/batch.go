package copy

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"

	"dominion/internal/modules/download"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

const (
	maxBatchOpen   = 512     // So many descriptors may be open for one batch.
	parallelCopies = 32      // So many copies can run at once before their batches use up the agent's descriptors.
	maxBatchBytes  = 4 << 20 // The files of a batch are in memory.
	maxCommitting  = 2       // So many batches wait for the disk while the walk fills the next.
)

// batch collects the small files that must be written, so that they are synced together.
type batch struct {
	mostOpen int
	files    []waitingFile
	bytes    int64
	left     []*level // The walk has left these directories. They get their times after the waiting files.

	commit sync.WaitGroup
}

type waitingFile struct {
	at        *place.Place
	as        place.As
	isWritten bool
	change
}

func newBatch() *batch {
	return &batch{mostOpen: fileop.ShareOfOpenFiles(parallelCopies*(maxCommitting+1), maxBatchOpen)}
}

// isFull counts a descriptor for each file, and two for each directory.
func (b *batch) isFull() bool {
	return len(b.files)+2*len(b.left) >= b.mostOpen || b.bytes >= maxBatchBytes
}

func (b *batch) add(at *place.Place, c change) {
	b.files = append(b.files, waitingFile{at: at, change: c})
	b.bytes += c.entry.Size
}

// writeBatch begins to write the waiting files, and finishes batches until at most so many are unfinished. It returns
// only an error that ends the call.
func (p *putter) writeBatch(unfinished int) error {
	if p.batch == nil {
		return nil
	}
	p.startCommit()
	var err error
	for err == nil && len(p.underWay) > unfinished {
		err = p.finishOldestBatch(nil)
	}
	return err
}

// startCommit writes the waiting files while the walk goes on.
func (p *putter) startCommit() {
	b := p.batch
	for i := range b.files {
		f := &b.files[i]
		f.as = p.draftAs(f.entry, p.wantedNow(f.at, f.change))
	}
	b.commit.Go(func() { b.writeFiles(p.ctx) })
	p.underWay = append(p.underWay, b)
	p.batch = &batch{mostOpen: b.mostOpen}
}

func (b *batch) writeFiles(ctx context.Context) {
	var drafts place.Batch
	var added []*waitingFile
	for i, f := range b.files {
		if ctx.Err() != nil {
			drafts.Discard()
			return
		}
		write := func(draft *os.File) error { return download.WriteAt(draft, f.verified, 0, f.entry.Sparse) }
		if drafts.Add(f.at, f.as, write) == nil {
			added = append(added, &b.files[i])
		}
	}
	for i, err := range drafts.Commit() {
		added[i].isWritten = err == nil
	}
}

// finishOldestBatch records the files of a batch. It writes those that have failed singly, unless an error has ended
// the call. It returns that error.
func (p *putter) finishOldestBatch(ending error) error {
	b := p.underWay[0]
	b.commit.Wait()
	for _, f := range b.files {
		if f.isWritten {
			p.recordWritten(f.change)
			continue
		}
		if ending = cmp.Or(ending, context.Cause(p.ctx)); ending != nil {
			continue
		}
		switch err := p.write(f.at, f.change); { // This way works on every file system, and explains its errors.
		case err == nil:
			p.recordWritten(f.change)
		case endsCall(p.ctx, err):
			ending = err
		default:
			p.failed.add(err)
		}
	}
	for _, l := range b.left {
		p.closeLevel(l, ending == nil)
	}
	p.underWay = slices.Delete(p.underWay, 0, 1)
	return ending
}
