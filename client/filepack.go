package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"slices"

	"dominion/blob"
)

// packFile reads a small file into the current pack, and notes its digest.
func (s *sender) packFile(ctx context.Context, content *blob.Content, e *blob.Entry) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.small = slices.Grow(s.small[:0], int(e.Size))[:e.Size]
	_, err := io.ReadFull(content, s.small)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = blob.ErrChanged
	}
	d := blob.Digest(sha256.Sum256(s.small))
	if err == nil {
		err = content.Verify(ctx, d)
	}
	if err != nil {
		return &sourceError{err}
	}
	if e.Digest = &d; s.packer.Add(d, e.Size) {
		s.pack = blob.AppendPacked(s.pack, s.small)
	} else { // Machines do not ask for an empty file, and a repeated one is in a pack already.
		s.done += e.Size
	}
	return nil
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
