package copy

import (
	"context"
	"os"

	"dominion/internal/modules/download"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

const (
	maxBatchOpen   = 512     // So many descriptors may be open for one batch.
	parallelCopies = 32      // So many copies can run at once before their batches use up the agent's descriptors.
	maxBatchBytes  = 4 << 20 // The files of a batch are in memory.
)

// batch collects the small files that must be written, so that they are synced together.
type batch struct {
	mostOpen int
	files    []waitingFile
	bytes    int64
	left     []*level // The walk has left these directories. They get their times after the waiting files.
}

type waitingFile struct {
	at *place.Place
	change
}

func newBatch() *batch {
	return &batch{mostOpen: fileop.ShareOfOpenFiles(parallelCopies, maxBatchOpen)}
}

// isFull counts a descriptor for each file, and two for each directory.
func (b *batch) isFull() bool {
	return len(b.files)+2*len(b.left) >= b.mostOpen || b.bytes >= maxBatchBytes
}

func (b *batch) add(at *place.Place, c change) {
	b.files, b.bytes = append(b.files, waitingFile{at, c}), b.bytes+c.entry.Size
}

// writeBatch writes the waiting files. It returns only an error that ends the call.
func (p *putter) writeBatch() error {
	b := p.batch
	if b == nil || len(b.files) == 0 {
		return nil
	}
	written, err := p.commitTogether()
	for i := 0; i < len(b.files) && err == nil; i++ {
		f := b.files[i]
		if !written[i] {
			err = p.write(f.at, f.change) // This way works on every file system, and explains its errors.
		}
		if err == nil {
			p.recordWritten(f.change)
		} else if !endsCall(p.ctx, err) {
			p.failed.add(err)
			err = nil
		}
	}
	for _, l := range b.left {
		p.closeLevel(l, err == nil)
	}
	b.files, b.bytes, b.left = nil, 0, nil
	return err
}

// commitTogether reports which of the waiting files it has put in place.
func (p *putter) commitTogether() (written []bool, err error) {
	var drafts place.Batch
	defer drafts.Discard()
	var added []int
	for i, f := range p.batch.files {
		if p.ctx.Err() != nil {
			return nil, context.Cause(p.ctx)
		}
		write := func(draft *os.File) error { return download.WriteAt(draft, f.verified, 0, f.entry.Sparse) }
		if drafts.Add(f.at, p.draftAs(f.entry, p.wantedNow(f.at, f.change)), write) == nil {
			added = append(added, i)
		}
	}
	written = make([]bool, len(p.batch.files))
	for i, err := range drafts.Commit() {
		written[added[i]] = err == nil
	}
	return written, nil
}
