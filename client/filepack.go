package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"

	"dominion/blob"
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
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = blob.ErrChanged
	}
	d := blob.Digest(sha256.Sum256(data))
	if err == nil {
		err = f.Verify(ctx, d)
	}
	if err != nil {
		return nil, &sourceError{err}
	}
	return &wholeFile{data, d, f.mtime}, nil
}

// readAhead reads the small files among the entries from first on, several at a time. It leaves out a file that gives
// an error: the caller reads that one again, and reports errors in the manifest's order.
func (s *sender) readAhead(ctx context.Context, first int) (files [filesAhead]*wholeFile) {
	var readers sync.WaitGroup
	for reader := range readersAhead {
		readers.Go(func() {
			for i := first + reader; i < min(first+filesAhead, len(s.paths)); i += readersAhead {
				// A file of /proc has no size, and may give its bytes only once.
				if e := &s.m.Entries[i]; e.Size == 0 || e.Size > largestAhead {
					continue
				}
				if f, err := openLocalFile(s.paths[i]); err == nil {
					if f.Size() <= largestAhead {
						files[i-first], _ = f.readWhole(ctx)
					}
					f.Close()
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
	case e.Size > blob.MaxPacked || len(s.paths) <= blob.MinPack:
		s.addToBatch(&batchFile{digest: f.digest, data: f.data})
	case s.packer.Add(f.digest, e.Size):
		s.pack = blob.AppendPacked(s.pack, f.data)
	default: // Machines do not ask for an empty file, and a repeated one is in a pack already.
		s.done += e.Size
	}
}

// closePack adds the current pack to the batch, or its files if they are too few.
func (s *sender) closePack() {
	pack := s.packer.Take()
	whole := &batchFile{digest: pack.Digest, data: s.pack, pack: pack}
	s.pack = nil
	if len(pack.Files) < blob.MinPack {
		for _, f := range whole.unpack() {
			s.addToBatch(f)
		}
		return
	}

	s.all += pack.Size // The sizes in the pack count too.
	for _, f := range pack.Files {
		s.all -= f.Size
	}
	s.addToBatch(whole)
}

// unpack returns the files of a pack.
func (f *batchFile) unpack() (files []*batchFile) {
	for _, packed := range f.pack.Files {
		files = append(files, &batchFile{digest: packed.Digest, data: f.data[packed.Offset:][:packed.Size]})
	}
	return files
}

// sendUnpacked uploads the files of a pack to an overlord that knows no packs.
func (s *sender) sendUnpacked(ctx context.Context, pack *batchFile) error {
	for _, f := range pack.unpack() {
		if err := s.sendAlone(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// makeOutline replaces the files of a pack by their digests, except at some sorted positions.
func makeOutline(pack *blob.Pack, whole []byte, lacks []int) (outline []byte) {
	for i, f := range pack.Files {
		if _, lacking := slices.BinarySearch(lacks, i); lacking {
			outline = blob.AppendPacked(outline, whole[f.Offset:f.Offset+f.Size])
		} else {
			outline = append(blob.AppendPacked(outline, nil), f.Digest[:]...)
		}
	}
	return outline
}

// sendOutline sends only those files of a pack that the overlord lacks, and reports whether it has the pack then. After
// an error the caller uploads the whole pack, which resumes and explains its own errors.
func (s *sender) sendOutline(ctx context.Context, pack *blob.Pack, whole []byte) bool {
	var lacks []int
	for range 2 {
		outline := bytes.NewReader(makeOutline(pack, whole, lacks))
		have, err := s.c.fileRequest(ctx, http.MethodPost, "packs/"+pack.Digest.String(), nil, outline)
		if err != nil || have.All || len(have.Lacks) == len(pack.Files) {
			return err == nil && have.All
		}
		lacks = have.Lacks
	}
	return false
}
