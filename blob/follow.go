package blob

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"dominion/call"
)

// UploadNumber returns the number under which a sender uploads the file with this digest, if readers may follow it.
func (d Digest) UploadNumber() []byte { return d[:len(UploadID{})] }

// Follow returns a reader of an upload that will have size bytes. Read waits for bytes that have not arrived, and
// Close unblocks it. Nobody has verified these bytes. The error wraps fs.ErrNotExist if there is no such upload.
func (s *Store) Follow(id UploadID, size int64) (io.ReadSeekCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.uploads[id]
	if u == nil || s.closed {
		return nil, fmt.Errorf("read a file that is being uploaded: %w", fs.ErrNotExist)
	}
	file, err := s.root.Open(id.name()) // The open file outlasts the rename of Commit.
	if err != nil {
		return nil, fmt.Errorf("read a file that is being uploaded: %w", err)
	}
	f := &follower{store: s, id: id, upload: u, file: file, closed: make(chan struct{})}
	return struct {
		io.ReadSeeker
		io.Closer
	}{io.NewSectionReader(f, 0, size), f}, nil
}

type follower struct {
	store  *Store
	id     UploadID
	upload *upload
	file   *os.File
	closed chan struct{}
	once   sync.Once
}

// ReadAt returns as soon as some bytes are there, which only a SectionReader's Read accepts.
func (f *follower) ReadAt(p []byte, offset int64) (int, error) {
	for began := time.Now(); ; {
		have, changed := f.watch(offset)
		switch {
		case have > offset:
			return f.file.ReadAt(p[:min(int64(len(p)), have-offset)], offset)
		case changed == nil:
			return 0, call.Errorf(call.NotFound, "the upload of this file was discarded; send the order again")
		}
		select {
		case <-changed:
		case <-f.closed:
			return 0, fs.ErrClosed
		case <-time.After(f.store.opt.Patience / 100):
			if err := f.explainSilence(time.Since(began)); err != nil {
				return 0, err
			}
		}
	}
}

// explainSilence returns nil while a sender that has left may come back. After that the error is Lasting: otherwise the
// order would wait until someone uploads the same file, and then overwrite what was copied meanwhile.
func (f *follower) explainSilence(waited time.Duration) error {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	switch {
	case waited < f.store.opt.Patience/4 && !f.upload.abandoned:
	case f.upload.busy: // Those who ask again have their own patience.
		return call.Errorf(call.Unavailable, "the upload of this file has stalled; send the order again")
	case time.Since(f.upload.at) >= f.store.opt.Patience/4:
		f.upload.abandoned = true // A sub-overlord asks again, and need not wait again.
		return call.Errorf(call.Failed, "the command that was uploading this file has disconnected; send the order "+
			"again")
	}
	return nil
}

// watch returns the upload's size. If it ends at the offset and can grow, changed is closed when it does or is dropped.
func (f *follower) watch(offset int64) (have int64, changed <-chan struct{}) {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	u := f.upload
	if u.have > offset || f.store.uploads[f.id] != u {
		return u.have, nil
	}
	if u.changed == nil {
		u.changed = make(chan struct{})
	}
	return u.have, u.changed
}

func (f *follower) Close() error {
	f.once.Do(func() { close(f.closed) })
	return f.file.Close()
}

// wakeFollowers wakes the readers that wait for the upload. The caller holds the store's mutex.
func (u *upload) wakeFollowers() {
	if u.changed != nil {
		close(u.changed)
		u.changed = nil
	}
}
