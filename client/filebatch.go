package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/wire/bundle"
)

const (
	// batchBytes and batchDigests end a batch. It has room for one more file, and for the manifest.
	batchBytes   = 16 << 20
	batchDigests = bundle.MaxDigests - 1024
	// unaskedBytes is the size up to which a batch costs less than asking what is missing.
	unaskedBytes = 192 << 10
)

// batch has the files in memory that wait for one question and one upload.
type batch struct {
	files   []*outgoing
	has     map[blob.Digest]bool
	bytes   int64
	digests int // digests counts the entries of the question.
}

// largestBatched returns the size up to which a file joins a batch. Where a batch saves no time, a large file has its
// own upload, which a later command can resume.
func (s *sender) largestBatched() int64 {
	if s.c.Local() || len(s.paths) == 1 {
		return largeUpload
	}
	return batchBytes
}

// addToBatch lets a file wait for sendBatch.
func (s *sender) addToBatch(f *outgoing) {
	b := &s.batch
	if b.has[f.digest] {
		s.done += f.size
		return
	}
	if b.has == nil {
		b.has = make(map[blob.Digest]bool)
	}
	b.files, b.has[f.digest] = append(b.files, f), true
	b.bytes += f.size
	b.digests += 1 + len(f.members)
}

func (b *batch) isFull() bool { return b.bytes >= batchBytes || b.digests >= batchDigests }

// sendBatch uploads those waiting files that the overlord lacks. If it refuses the batch, they are sent one by one,
// which explains the errors of each.
func (s *sender) sendBatch(ctx context.Context) error {
	b, end := s.batch, s.done+s.batch.bytes
	s.batch = batch{}
	var number blob.UploadID
	rand.Read(number[:])
	for _, f := range b.files {
		f.number = bundle.UploadNumber(number[:], f.digest)
	}

	wasCut := false
	err := s.retry(ctx, func(ctx context.Context) error {
		if wasCut || b.bytes > unaskedBytes {
			if err := s.dropPresent(ctx, &b); err != nil || len(b.files) == 0 {
				return err
			}
		}
		if wasCut { // The overlord has kept the beginning of this file.
			if err := s.finishUpload(ctx, b.files[0]); err != nil {
				return err
			}
			b.files = b.files[1:]
		}
		wasCut = true
		body := s.shrink(s.countFrom(0, b.encode()))
		_, err := s.c.fileRequest(ctx, http.MethodPost, fmt.Sprintf("batches/%x", number), body)
		return err
	})

	isRefused := err != nil && !IsBroken(err)
	if code := call.CodeOf(err); isRefused && code != call.Denied && code != call.Revoked {
		err = s.sendSingly(ctx, b.files...)
	}
	if err == nil {
		s.advanceTo(end)
	}
	return err
}

// dropPresent asks what the overlord has. It drops such files from a batch, and marks such members of its packs.
func (s *sender) dropPresent(ctx context.Context, b *batch) error {
	var question []byte
	var asked []*outgoing
	for _, f := range b.files {
		for _, each := range append([]*outgoing{f}, f.members...) {
			question, asked = bundle.AppendQuestion(question, each.digest, each != f), append(asked, each)
		}
	}
	have, err := s.c.fileRequest(ctx, http.MethodPost, "missing", bytes.NewReader(question))
	if err != nil {
		return err
	}

	for i, f := range asked {
		f.isPresent = !have.Missing.IsMissing(i)
	}
	b.files = slices.DeleteFunc(b.files, isPresent)
	return nil
}

func isPresent(f *outgoing) bool { return f.isPresent }

// encode returns the body of a batch's upload.
func (b *batch) encode() io.Reader {
	var parts net.Buffers
	for _, f := range b.files {
		content, isOutline := f.data, slices.ContainsFunc(f.members, isPresent)
		if f.members != nil {
			content = f.encodePack(isOutline)
		}
		header := bundle.Header{Digest: f.digest, Size: int64(len(content)), IsOutline: isOutline}
		parts = append(parts, header.Append(nil), content)
	}
	return &parts
}
