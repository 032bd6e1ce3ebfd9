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

// packFile adds a file to the current pack, and notes its size, time and digest.
func (s *sender) packFile(f *wholeFile, e *blob.Entry) {
	s.all += int64(len(f.data)) - e.Size
	e.Size, e.Mtime, e.Digest = int64(len(f.data)), f.mtime, new(f.digest)
	if s.packer.Add(f.digest, e.Size) {
		s.pack = blob.AppendPacked(s.pack, f.data)
	} else { // Machines do not ask for an empty file, and a repeated one is in a pack already.
		s.done += e.Size
	}
}

// sendPack uploads the current pack, unless the overlord has it. A released overlord gets the files one by one.
func (s *sender) sendPack(ctx context.Context) error {
	pack, whole, content := s.packer.Take(), s.pack, bytes.NewReader(s.pack)
	s.pack = nil // The transport may still read the bytes after a request has failed.
	if len(pack.Files) >= blob.MinPack {
		have, err := s.c.fileRequest(ctx, http.MethodGet, "blobs/"+pack.Digest.String(), nil, nil)
		if err != nil {
			return err
		}
		if have.Packs {
			src := &source{at: content, size: pack.Size, sum: sha256.New(), digest: &pack.Digest}
			return s.uploadPack(ctx, pack, src, have.All || s.sendOutline(ctx, pack, whole))
		}
	}
	for _, f := range pack.Files {
		if _, err := s.content(ctx, &source{at: io.NewSectionReader(content, f.Offset, f.Size), size: f.Size}); err != nil {
			return err
		}
	}
	return nil
}

// sendOutline sends only those files of a pack that the overlord lacks, and reports whether it has the pack then. After
// an error the caller uploads the whole pack, which resumes and explains its own errors.
func (s *sender) sendOutline(ctx context.Context, pack *blob.Pack, whole []byte) bool {
	var lacks []int
	for range 2 {
		var outline []byte
		for i, f := range pack.Files {
			if _, lacking := slices.BinarySearch(lacks, i); lacking {
				outline = blob.AppendPacked(outline, whole[f.Offset:f.Offset+f.Size])
			} else {
				outline = append(blob.AppendPacked(outline, nil), f.Digest[:]...)
			}
		}
		have, err := s.c.fileRequest(ctx, http.MethodPost, "packs/"+pack.Digest.String(), nil, bytes.NewReader(outline))
		if err != nil || have.All || len(have.Lacks) == len(pack.Files) {
			return err == nil && have.All
		}
		lacks = have.Lacks
	}
	return false
}

func (s *sender) uploadPack(ctx context.Context, pack *blob.Pack, src *source, known bool) error {
	s.all += src.size // The sizes in the pack count too.
	for _, f := range pack.Files {
		s.all -= f.Size
	}
	if known {
		s.progress(src.size)
		s.done += src.size
		return nil
	}
	_, err := s.upload(ctx, src)
	return err
}
