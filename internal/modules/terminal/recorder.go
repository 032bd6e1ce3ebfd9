package terminal

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"os"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/wire/asciicast"
	"dominion/internal/wire/stream"
)

// recorder writes one recording. It never sees the operator's input.
type recorder struct {
	all     *Recordings
	path    string
	started time.Time

	mu      sync.Mutex
	file    *os.File
	encoder asciicast.Encoder
	digest  hash.Hash
	size    int64
	err     error // of the first write that failed
}

// create begins the recording of a job. The caller must call finish.
func (r *Recordings) create(job call.JobID, size stream.Size, term string) (*recorder, error) {
	rec := &recorder{all: r, path: pathOf(job), started: r.now(), digest: sha256.New()}
	var err error
	if rec.file, err = r.createFile(rec.path); err != nil {
		return nil, fmt.Errorf("record the terminal: %w", err)
	}
	if err := rec.write(asciicast.Header(size.Columns, size.Rows, rec.started, term)); err != nil {
		_, _ = rec.finish() // it returns the same error
		return nil, err
	}
	return rec, nil
}

// write appends to the file, unless an earlier write failed. The caller holds mu.
func (r *recorder) write(line []byte) error {
	if r.err != nil || len(line) == 0 {
		return r.err
	}
	var err error
	// One runaway program must not push out all older recordings.
	if most := r.all.settings.MaxSize / 4; r.size+int64(len(line)) > most {
		err = fmt.Errorf("the recording has reached its limit of %d bytes (a quarter of terminal.keep_size)", most)
	} else {
		err = r.all.reserve(int64(len(line)))
	}
	if err == nil {
		var n int
		n, err = r.file.Write(line)
		r.digest.Write(line[:n])
		r.size += int64(n)
	}
	if err != nil {
		r.err = fmt.Errorf("record the terminal: %w", err)
	}
	return r.err
}

func (r *recorder) elapsed() time.Duration { return r.all.now().Sub(r.started) }

func (r *recorder) output(p []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.write(r.encoder.Output(r.elapsed(), p))
}

func (r *recorder) resize(size stream.Size) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.write(asciicast.Resize(r.elapsed(), size.Columns, size.Rows)) // the next output returns the error
}

// finish closes the file. It describes the file even after an error.
func (r *recorder) finish() (*stream.Recording, error) {
	defer r.all.closed(r.path)
	r.mu.Lock()
	defer r.mu.Unlock()
	err := cmp.Or(r.write(r.encoder.Flush(r.elapsed())), errors.Join(r.file.Sync(), r.file.Close()))
	return &stream.Recording{SHA256: hex.EncodeToString(r.digest.Sum(nil)), Size: r.size, Started: r.started.UTC(), Ended: r.all.now().UTC()}, err
}
