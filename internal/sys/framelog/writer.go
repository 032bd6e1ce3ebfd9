package framelog

import (
	"errors"
	"log/slog"
	"os"
	"sync"

	"dominion/call"
)

// Options configure a Writer of batches of type B. All but Committed are required.
type Options[B any] struct {
	Name string // Name is that of the log in messages, such as "journal".
	Log  *slog.Logger
	// Commit makes a batch durable, with WriteFrame and CheckSync. It is called with the lock held.
	Commit func(*B) error
	// Committed is called after a success, when the callers have their answers and the lock is still held.
	Committed func()
}

// Writer lets concurrent appends share one sync. It starts no goroutine: the first caller that gets the lock writes
// for all. After a failed sync nobody knows what the disk has, so all later writes fail.
type Writer[B any] struct {
	opt  Options[B]
	lock chan struct{} // lock has room for one holder, who alone writes to the file.

	mu     sync.Mutex
	next   *pending[B] // next waits to be written, or is nil.
	broken error
}

type pending[B any] struct {
	batch B
	err   error
	done  chan struct{}
}

// NewWriter returns a Writer.
func NewWriter[B any](opt Options[B]) *Writer[B] {
	return &Writer[B]{opt: opt, lock: make(chan struct{}, 1)}
}

// Lock waits until nobody writes, and keeps others from it.
func (w *Writer[B]) Lock() { w.lock <- struct{}{} }

// Unlock undoes Lock.
func (w *Writer[B]) Unlock() { <-w.lock }

// Append has add put a record into the next batch, and returns that batch when it is durable. add returns false if the
// batch is full, and is then called again with a later one. A new batch is the zero value.
func (w *Writer[B]) Append(add func(*B) bool) (*B, error) {
	for {
		if err := w.Broken(); err != nil {
			return nil, err
		}
		p, isAdded := w.join(add)
		select {
		case <-p.done:
		case w.lock <- struct{}{}:
			w.Flush()
			w.Unlock()
			<-p.done // This holder of the lock or an earlier one has written it.
		}
		if isAdded {
			return &p.batch, p.err
		}
	}
}

// AppendLazily is Append without the wait. It drops the record if the batch is full.
func (w *Writer[B]) AppendLazily(add func(*B) bool) { _, _ = w.join(add) }

func (w *Writer[B]) join(add func(*B) bool) (_ *pending[B], isAdded bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = &pending[B]{done: make(chan struct{})}
	}
	return w.next, add(&w.next.batch)
}

// Flush writes the batch that waits, if there is one. The caller holds the lock.
func (w *Writer[B]) Flush() {
	w.mu.Lock()
	p, broken := w.next, w.broken
	w.next = nil
	w.mu.Unlock()
	if p == nil {
		return
	}

	p.err = broken
	if broken == nil {
		p.err = w.opt.Commit(&p.batch)
	}
	close(p.done)
	if p.err == nil && w.opt.Committed != nil {
		w.opt.Committed()
	}
}

// WriteFrame writes a frame at an offset, where the file ends with the bytes of old. After an error, such as a full
// disk, the file is as it was. The caller holds the lock.
func (w *Writer[B]) WriteFrame(f *os.File, offset int64, frame, old []byte) error {
	if err := w.Broken(); err != nil {
		return err
	}
	_, err := f.WriteAt(frame, offset)
	if err == nil {
		return nil
	}

	_, notRestored := f.WriteAt(old, offset)
	notCut := f.Truncate(offset + int64(len(old)))
	if lost := w.CheckSync(errors.Join(notRestored, notCut)); lost != nil {
		return lost
	}
	return call.Errorf(call.Unavailable, "write to this machine's %s: %v", w.opt.Name, err)
}

// CheckSync stops all writes unless the error of a sync is nil. It returns their error.
func (w *Writer[B]) CheckSync(cause error) error {
	if cause == nil {
		return nil
	}
	w.opt.Log.Error("a log has stopped, because its disk has lost data", "log", w.opt.Name, "error", cause)
	w.stop(call.Errorf(call.Unavailable,
		"the disk with this machine's %s lost data (%v); repair the disk, then restart the agent", w.opt.Name, cause))
	return w.Broken()
}

// Close makes all later writes fail.
func (w *Writer[B]) Close() {
	w.stop(call.Errorf(call.Unavailable, "this machine's %s is closed", w.opt.Name))
}

func (w *Writer[B]) stop(reason error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.broken == nil {
		w.broken = reason
	}
}

// Broken returns the error of all writes after a failed sync or Close, and otherwise nil. Its code is Unavailable.
func (w *Writer[B]) Broken() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.broken
}
