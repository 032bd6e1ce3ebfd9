package client

import (
	"context"
	"crypto/sha256"
	"io"
	"sync"

	"golang.org/x/sys/unix"

	"dominion/blob"
	"dominion/internal/sys/fileop"
)

const (
	filesAhead   = 512      // So many entries of a manifest are read at once.
	largestAhead = 32 << 10 // Only files up to this size are read ahead, which bounds the memory.
	readersAhead = 4
)

// wholeFile is a small file in memory.
type wholeFile struct {
	data   []byte
	digest blob.Digest
	mtime  int64
}

func (f localFile) readWhole(ctx context.Context) (*wholeFile, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	data := make([]byte, f.Size())
	_, err := io.ReadFull(f, data)
	d := blob.Digest(sha256.Sum256(data))
	if err == nil {
		err = f.Verify(ctx, d)
	}
	if err != nil {
		return nil, &sourceError{explainEarlyEnd(err)}
	}
	return &wholeFile{data, d, f.mtime}, nil
}

// readAhead reads the small files among the entries from first on, several at a time. It leaves out a file that gives
// an error or has changed since the walk: the caller reads that one again, and reports errors in order.
func (s *sender) readAhead(ctx context.Context, first int) (files [filesAhead]*wholeFile) {
	var readers sync.WaitGroup
	for reader := range readersAhead {
		readers.Go(func() {
			for i := first + reader; i < min(first+filesAhead, len(s.paths)); i += readersAhead {
				e := &s.m.Entries[i]
				if e.Type != blob.File || e.Size > largestAhead || ctx.Err() != nil {
					continue
				}
				data := fileop.ReadSmall(unix.AT_FDCWD, s.paths[i], e.Size, e.Mtime, make([]byte, e.Size+1))
				if data != nil {
					files[i-first] = &wholeFile{data: data, digest: sha256.Sum256(data), mtime: e.Mtime}
				}
			}
		})
	}
	readers.Wait()
	return files
}

// addWhole adds a file to the current pack or to the batch, and notes its size, time and digest.
func (s *sender) addWhole(f *wholeFile, e *blob.Entry) {
	s.all += int64(len(f.data)) - e.Size
	e.Size, e.Mtime, e.Digest = int64(len(f.data)), f.mtime, new(f.digest)
	switch {
	case e.Size > blob.MaxPacked, len(s.paths) <= blob.MinPack, s.makesNoPacks:
		s.addToBatch(newOutgoing(f.digest, f.data))
	case s.packer.Add(f.digest, e.Size):
		s.pack = append(s.pack, newOutgoing(f.digest, f.data))
	default: // Machines do not ask for an empty file, and a repeated one is in a pack already.
		s.done += e.Size
	}
}

// closePack adds the current pack to the batch, or its files if they are too few.
func (s *sender) closePack() {
	taken := s.packer.Take()
	members := s.pack
	s.pack = nil
	if len(members) < blob.MinPack {
		for _, f := range members {
			s.addToBatch(f)
		}
		return
	}

	pack := &outgoing{digest: taken.Digest, size: taken.Size, number: taken.Digest.UploadNumber(), members: members}
	s.all += pack.size // The sizes in the pack count too.
	for _, f := range members {
		s.all -= f.size
	}
	s.addToBatch(pack)
}

// encodePack returns the bytes of a pack, or its outline, which has digests for the files that the overlord has.
func (f *outgoing) encodePack(isOutline bool) []byte {
	pack := make([]byte, 0, f.size)
	for _, member := range f.members {
		if isOutline && member.isPresent {
			pack = append(blob.AppendPacked(pack, nil), member.digest[:]...)
		} else {
			pack = blob.AppendPacked(pack, member.data)
		}
	}
	return pack
}
