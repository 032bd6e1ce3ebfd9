package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"sync"
	"time"

	"dominion/call"
)

const (
	uploadSuffix = ".up"
	uploadLife   = 24 * time.Hour // an idle upload is removed after this time
	uploadIdle   = time.Minute    // or after this one, if space runs out
)

// pieces has the buffers of uploads. A batch may have thousands of small files.
var pieces = sync.Pool{New: func() any { return new([piece]byte) }}

// UploadID names a file during its upload, before its digest is known.
type UploadID [16]byte

func (id UploadID) name() string { return hex.EncodeToString(id[:]) + uploadSuffix }

// upload is an upload in progress. Store.mu guards it, except sum, which belongs to grab's caller.
type upload struct {
	owner string
	have  int64
	at    time.Time
	busy  bool
	sum   hash.Hash // of the bytes so far; nil: not computed yet

	abandoned bool          // A follower has given up on the sender, which has not been back since.
	changed   chan struct{} // It is nil while no follower waits.
}

// Received returns the bytes received for an upload, or 0 if the upload is unknown.
func (s *Store) Received(id UploadID) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u := s.uploads[id]; u != nil {
		u.abandoned = false
		return u.have
	}
	return 0
}

// Receive appends from to an upload and returns the upload's new size. The error has code Conflict unless
// offset equals Received. It has code Busy if there is no room, or if another caller is writing to the
// upload.
func (s *Store) Receive(ctx context.Context, id UploadID, offset int64, from io.Reader) (int64, error) {
	return s.ReceiveFrom(ctx, "", id, offset, from)
}

// ReceiveFrom is Receive, charged to an owner's share. If there is no room, it drops the upload at once,
// and the error wraps ErrNoRoom.
func (s *Store) ReceiveFrom(ctx context.Context, owner string, id UploadID, offset int64, from io.Reader) (int64, error) {
	u, err := s.acquireUpload(id, owner, true)
	if err != nil {
		return 0, err
	}
	defer s.release(u)
	if u.have != offset {
		return u.have, call.Errorf(call.Conflict, "%d bytes were received so far, so the upload cannot resume at "+
			"byte %d", u.have, offset)
	}
	f, err := s.root.OpenFile(id.name(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return u.have, fmt.Errorf("save the uploaded data: %w", err)
	}
	defer f.Close()
	if err := f.Truncate(u.have); err != nil { // drops the remains of a failed write
		return u.have, fmt.Errorf("save the uploaded data: %w", err)
	}
	if err := u.summed(f); err != nil {
		return u.have, err
	}
	buf, _ := pieces.Get().(*[piece]byte)
	defer pieces.Put(buf)
	for ctx.Err() == nil {
		n, err := from.Read(buf[:])
		if n > 0 {
			if err := s.append(f, u, buf[:n]); err != nil {
				s.forget(id, u)
				return 0, err
			}
		}
		if errors.Is(err, io.EOF) {
			return u.have, nil
		}
		if err != nil {
			return u.have, err
		}
	}
	return u.have, context.Cause(ctx)
}

func (s *Store) append(f *os.File, u *upload, b []byte) error {
	s.mu.Lock()
	err := s.makeRoom(int64(len(b)), nil, u.owner)
	if err == nil {
		s.count(u.owner, int64(len(b)))
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := WriteSparse(f, b, u.have); err != nil {
		s.mu.Lock()
		s.count(u.owner, -int64(len(b)))
		s.mu.Unlock()
		return fmt.Errorf("save the uploaded data: %w", err)
	}
	if disk, ok := s.opt.Disk.(earlyWriter); ok {
		disk.WriteBehind(f, u.have, u.have+int64(len(b)))
	}
	u.sum.Write(b)
	s.mu.Lock()
	u.have += int64(len(b))
	u.wakeFollowers()
	s.mu.Unlock()
	return nil
}

// summed hashes the bytes that an earlier process received, if sum is nil.
func (u *upload) summed(f *os.File) error {
	if u.sum != nil {
		return nil
	}
	sum := sha256.New()
	if n, err := io.CopyBuffer(sum, io.NewSectionReader(f, 0, u.have), make([]byte, piece)); err != nil || n != u.have {
		return fmt.Errorf("read the data already uploaded: got %d of %d bytes: %w", n, u.have, err)
	}
	u.sum = sum
	return nil
}

// Commit turns an upload into the file or Pack with digest d. If the digest or the size does not match, it drops
// the upload, and the error has code Failed.
func (s *Store) Commit(id UploadID, d Digest, size int64) error {
	u, err := s.acquireUpload(id, "", size == 0)
	if err != nil {
		return err
	}
	defer s.release(u)
	f, err := s.root.OpenFile(id.name(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("save the uploaded file: %w", err)
	}
	defer f.Close()
	if err := u.summed(f); err != nil {
		return err
	}
	if got := Digest(u.sum.Sum(nil)); u.have != size || got != d && !isPack(f, size, d) {
		s.forget(id, u)
		return call.Errorf(call.Failed, "the uploaded file has %d bytes and digest %s, expected %d bytes and "+
			"digest %s", u.have, got, size, d)
	}
	if err := errors.Join(f.Truncate(size), f.Sync()); err != nil {
		return fmt.Errorf("save the uploaded file: %w", err)
	}
	s.mu.Lock()
	key := s.keyOf(d)
	old := s.files[key]
	if old != nil && (old.whole && old.size == size || old.flight != nil) { // the file arrived by another route
		old.at = time.Now()
		s.mu.Unlock()
		s.forget(id, u)
		return nil
	}
	defer s.mu.Unlock()
	if old != nil {
		s.drop(old)
	}
	if err := s.root.Rename(id.name(), key.hex()); err != nil {
		return fmt.Errorf("save the uploaded file: %w", err)
	}
	delete(s.uploads, id)
	u.wakeFollowers()
	s.files[key] = newWholeFile(key, d, size, u.owner)
	return nil
}

// acquireUpload reserves an upload for one caller until release. If begin is set, it creates a missing one.
func (s *Store) acquireUpload(id UploadID, owner string, begin bool) (*upload, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.uploads[id]
	switch {
	case s.closed:
		return nil, errClosed
	case u == nil && !begin:
		return nil, call.Errorf(call.NotFound, "no part of this file has been uploaded")
	case u == nil && !s.mayBegin(owner) && !s.oldUploads(uploadLife) && !s.oldUploads(uploadIdle):
		return nil, call.Errorf(call.Busy, "%d files are already being uploaded, so no more can start", len(s.uploads))
	case u == nil:
		u = &upload{owner: owner, sum: sha256.New()}
		s.uploads[id] = u
	case u.busy:
		return nil, call.Errorf(call.Busy, "this file is already being uploaded")
	}
	u.busy, u.abandoned = true, false
	return u, nil
}

const maxUploads = 1024

func (s *Store) release(u *upload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.busy, u.at = false, time.Now()
}

func (s *Store) forget(id UploadID, u *upload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetLocked(id, u)
}

func (s *Store) forgetLocked(id UploadID, u *upload) {
	if s.uploads[id] != u {
		return
	}
	delete(s.uploads, id)
	u.wakeFollowers()
	s.count(u.owner, -u.have)
	if err := s.root.Remove(id.name()); err != nil {
		s.opt.Log.Error("cannot remove an incomplete upload", "error", err)
	}
}

// oldUploads removes the uploads that have been idle for longer than life. The caller holds mu.
func (s *Store) oldUploads(life time.Duration) (any bool) {
	for id, u := range s.uploads {
		if !u.busy && time.Since(u.at) > life {
			s.forgetLocked(id, u)
			any = true
		}
	}
	return any
}

// Has reports whether the whole file is here.
func (s *Store) Has(d Digest) (size int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[s.keyOf(d)]
	if f == nil || !f.whole {
		return 0, false
	}
	f.at = time.Now()
	return f.size, true
}

// HasSize reports whether a whole file of that size is here. Only then is it worth hashing a file before
// uploading it.
func (s *Store) HasSize(size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		if f.whole && f.size == size {
			return true
		}
	}
	return false
}

// Pin protects files from eviction until release is called. The files need not be here yet.
func (s *Store) Pin(list []Digest) (release func()) {
	add := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, d := range list {
			key := s.keyOf(d)
			if s.pins[key] += n; s.pins[key] == 0 {
				delete(s.pins, key)
			}
		}
	}
	add(1)
	return func() { add(-1) }
}

// UploadOf derives an UploadID from a sender's name and chosen number, so senders cannot collide.
func UploadOf(who string, number []byte) UploadID {
	sum := sha256.Sum256(append([]byte(who+"\x00"), number...))
	return UploadID(sum[:len(UploadID{})])
}
