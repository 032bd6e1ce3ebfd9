package journal

import (
	"os"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/framelog"
)

// batch holds the records that one fdatasync makes durable.
type batch struct {
	frame   []byte   // with room for its header
	records []record // those in frame; of a result only the code
	places  []int64  // of each record in the frame
}

func (b *batch) add(r record) {
	if b.frame == nil {
		b.frame = beginFrame(nil)
	}
	b.places = append(b.places, int64(len(b.frame)+4))
	b.frame = r.append(b.frame)
	if r.kind == kindFinished { // its bytes are in the frame
		r.result = &fleetpb.Result{Code: r.result.Code}
	}
	b.records = append(b.records, r)
}

func (j *Journal) newWriter() *framelog.Writer[batch] {
	return framelog.NewWriter(framelog.Options[batch]{
		Name: "journal", Log: j.opt.Log, Commit: j.commit, Committed: j.compact,
	})
}

// joinBatch adds a record to a batch, or returns false if that is full.
func (r record) joinBatch(b *batch) bool {
	fits := len(b.records) == 0 || int64(len(b.frame))+r.size() <= maxPayload
	if fits {
		b.add(r)
	}
	return fits
}

// append returns when a record is on disk.
func (j *Journal) append(r record) error {
	_, err := j.writer.Append(r.joinBatch)
	return err
}

// write is append for records that must not be lost. After a failure it queues the record for Ready.
func (j *Journal) write(r record) error {
	err := j.append(r)
	if err != nil {
		j.mu.Lock()
		first := len(j.unwritten) == 0
		j.unwritten = append(j.unwritten, r)
		j.mu.Unlock()
		if first {
			j.opt.Log.Error("the journal cannot be written; refusing calls until it is writable", "error", err)
		}
	}
	return err
}

// Ready retries the records whose write failed. No job starts until it succeeds. The error is Unavailable.
func (j *Journal) Ready() error {
	if _, ok := j.oldest(); !ok {
		return nil
	}
	j.retry.Lock()
	defer j.retry.Unlock()
	late := 0
	for r, ok := j.oldest(); ok; r, ok = j.oldest() {
		if err := j.append(r); err != nil {
			return err
		}
		j.mu.Lock()
		j.unwritten = j.unwritten[1:]
		j.mu.Unlock()
		late++
	}
	if late > 0 {
		j.opt.Log.Info("the journal is writable again; accepting calls", "late_records", late)
	}
	return nil
}

// Trouble returns the known reason why no job can start: the disk has lost data, or queued records still
// cannot be written.
func (j *Journal) Trouble() error {
	if err := j.writer.Broken(); err != nil {
		return err
	}
	return j.Ready()
}

func (j *Journal) oldest() (record, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.unwritten) == 0 {
		j.unwritten = nil
		return record{}, false
	}
	return j.unwritten[0], true
}

// commit makes a batch durable. The caller holds the writer's lock.
func (j *Journal) commit(b *batch) error {
	offset := j.Durable()
	memo := j.addMemo(b)
	b.frame = endFrame(b.frame, j.id, offset)
	if err := j.writer.WriteFrame(j.file, offset, b.frame, nil); err != nil {
		return err
	}
	if err := j.writer.CheckSync(j.synced(j.file)); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.offset += int64(len(b.frame))
	if memo != nil {
		j.memo = memo
	}
	for i, r := range b.records {
		end := len(b.frame)
		if i+1 < len(b.places) {
			end = int(b.places[i+1]) - 4
		}
		j.apply(r, offset+b.places[i], int64(end)-b.places[i])
	}
	b.frame, b.records = nil, nil
	return nil
}

// synced syncs f, after waiting for a slot of Options.Sync.
func (j *Journal) synced(f *os.File) error {
	if j.opt.Sync != nil {
		j.opt.Sync <- struct{}{}
		defer func() { <-j.opt.Sync }()
	}
	return j.sync(f)
}

// apply updates a job's entry once its record is in the file. The caller holds mu.
func (j *Journal) apply(r record, offset, size int64) {
	e, ok := j.entries[r.job]
	if !ok {
		return // a birth, a memo, or a job that was forgotten meanwhile
	}
	switch r.kind {
	case kindStarted:
		e.flags = e.flags&^starting | written
		e.state = uint8(call.Started)
		j.live += r.size()
	case kindFinished:
		e.offset, e.size = offset, uint32(size)
		if held := j.held[r.job]; held != nil && !e.is(heard) {
			j.unheard += size - weight(held)
			j.live += size
		}
		j.drop(r.job)
	}
	j.entries[r.job] = e
}
