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
	pack, content := s.packer.Take(), bytes.NewReader(s.pack)
	s.pack = nil // The transport may still read the bytes after a request has failed.
	if len(pack.Files) >= blob.MinPack {
		have, err := s.c.fileRequest(ctx, http.MethodGet, "blobs/"+pack.Digest.String(), nil, nil)
		if err != nil {
			return err
		}
		if have.Packs {
			return s.uploadPack(ctx, pack, &source{at: content, size: pack.Size, sum: sha256.New(), digest: &pack.Digest}, have.All)
		}
	}
	for _, f := range pack.Files {
		if _, err := s.content(ctx, &source{at: io.NewSectionReader(content, f.Offset, f.Size), size: f.Size}); err != nil {
			return err
		}
	}
	return nil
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
