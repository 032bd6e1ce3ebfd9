package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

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
	// lanRoundTrip is the longest round trip within a building.
	lanRoundTrip = 5 * time.Millisecond
)

// uplink is what a sender has learnt about the overlord and the way there.
type uplink struct {
	takesBlocks    bool
	refusesBatches bool
	roundTrip      time.Duration // roundTrip is the time of the quickest question, or zero.
}

// ask makes a request whose answer tells about the uplink.
func (s *sender) ask(ctx context.Context, method, what string, query url.Values, body io.Reader) (haveFile, error) {
	began := time.Now()
	have, err := s.c.fileRequest(ctx, method, what, query, body)
	if err != nil {
		return have, err
	}
	if took := time.Since(began); s.uplink.roundTrip == 0 || took < s.uplink.roundTrip {
		s.uplink.roundTrip = took
	}
	s.uplink.takesBlocks = have.Blocks
	return have, nil
}

// shrink returns the body of an upload as blocks.
func (s *sender) shrink(body io.Reader) io.Reader {
	switch took := s.uplink.roundTrip; {
	case s.c.Local():
		return bundle.NewShrinker(body, bundle.Local)
	case took > 0 && took < lanRoundTrip:
		return bundle.NewShrinker(body, bundle.Near)
	}
	return bundle.NewShrinker(body, bundle.Far)
}

// batch has the files in memory that wait for one question and one upload.
type batch struct {
	files   []*batchFile
	has     map[blob.Digest]bool
	bytes   int64
	digests int // digests counts the entries of the question.
}

// batchFile is a file, a pack or a manifest.
type batchFile struct {
	digest  blob.Digest
	data    []byte
	pack    *blob.Pack // pack is nil for a plain file.
	outline []byte     // outline stands for a pack if the overlord has some of its files.
}

func (f *batchFile) newSource() *source {
	size := int64(len(f.data))
	return &source{at: bytes.NewReader(f.data), size: size, read: size, digest: &f.digest}
}

// largestBatched returns the size up to which a file joins a batch. A larger one is hashed during its own upload, which
// is quicker if it is alone or requests cost no time.
func (s *sender) largestBatched() int64 {
	if s.c.Local() || len(s.paths) == 1 {
		return smallFile
	}
	return batchBytes
}

// addToBatch lets a file wait for sendBatch.
func (s *sender) addToBatch(f *batchFile) {
	b := &s.batch
	if b.has[f.digest] {
		s.done += int64(len(f.data))
		return
	}
	if b.has == nil {
		b.has = make(map[blob.Digest]bool)
	}
	b.files, b.has[f.digest] = append(b.files, f), true
	b.bytes += int64(len(f.data))
	b.digests++
	if f.pack != nil {
		b.digests += len(f.pack.Files)
	}
}

func (b *batch) isFull() bool { return b.bytes >= batchBytes || b.digests >= batchDigests }

// sendBatch uploads those waiting files that the overlord lacks. If it refuses the batch, as a released one does, they
// are sent one by one, which also explains the errors of each.
func (s *sender) sendBatch(ctx context.Context) error {
	b, end := s.batch, s.done+s.batch.bytes
	s.batch = batch{}

	missing, err := b.files, error(nil)
	if !s.uplink.refusesBatches {
		missing, err = s.sendTogether(ctx, b)
	}
	switch code := call.CodeOf(err); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case code == call.Denied || code == call.Revoked:
		return err
	case code == call.Unavailable:
		s.uplink.refusesBatches = true
	}

	for _, f := range missing {
		if err := s.sendAlone(ctx, f); err != nil {
			return err
		}
	}
	s.done = end
	s.progress(0)
	return nil
}

// sendTogether returns the files that may still be missing after an error.
func (s *sender) sendTogether(ctx context.Context, b batch) (missing []*batchFile, err error) {
	missing = b.files
	if b.bytes > unaskedBytes {
		missing, err = s.findMissing(ctx, missing)
	}
	for err == nil && len(missing) > 0 {
		number := make([]byte, len(blob.UploadID{}))
		rand.Read(number)
		var hasBegun bool
		if hasBegun, err = s.postBatch(ctx, number, missing); err == nil {
			return nil, nil
		}
		if hasBegun && IsBroken(err) {
			s.tellOfBreak(err)
			missing, err = s.resumeBatch(ctx, number, missing)
		}
	}
	return missing, err
}

// findMissing returns the files that the overlord lacks, and gives their packs an outline. After an error it returns
// all files.
func (s *sender) findMissing(ctx context.Context, files []*batchFile) (missing []*batchFile, err error) {
	var question []byte
	for _, f := range files {
		question = bundle.AppendQuestion(question, f.digest, false)
		if f.pack != nil {
			for _, packed := range f.pack.Files {
				question = bundle.AppendQuestion(question, packed.Digest, true)
			}
		}
	}
	have, err := s.ask(ctx, http.MethodPost, "missing", nil, bytes.NewReader(question))
	if err != nil {
		return files, err
	}

	position := 0
	for _, f := range files {
		isMissing := have.Missing.IsMissing(position)
		position++
		if isMissing {
			missing = append(missing, f)
		} else {
			s.done += int64(len(f.data))
		}
		if f.pack == nil {
			continue
		}

		var lacks []int
		for i := range f.pack.Files {
			if have.Missing.IsMissing(position + i) {
				lacks = append(lacks, i)
			}
		}
		position += len(f.pack.Files)
		f.outline = nil
		if isMissing && len(lacks) < len(f.pack.Files) {
			f.outline = makeOutline(f.pack, f.data, lacks)
		}
	}
	return missing, nil
}

// postBatch uploads files with one request. hasBegun is false if there was no connection.
func (s *sender) postBatch(ctx context.Context, number []byte, files []*batchFile) (hasBegun bool, err error) {
	var parts []io.Reader
	for _, f := range files {
		content := f.data
		if f.outline != nil {
			content = f.outline
		}
		header := bundle.Header{Digest: f.digest, Size: int64(len(content)), IsOutline: f.outline != nil}
		parts = append(parts, bytes.NewReader(header.Append(nil)), bytes.NewReader(content))
	}

	var hasConn atomic.Bool // The transport may still dial for a request that has failed.
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { hasConn.Store(true) },
	})
	done, all := s.done, s.all
	body := &counted{r: io.MultiReader(parts...), tell: func(n int64) {
		if s.opt.Progress != nil {
			s.opt.Progress(min(done+n, all), all)
		}
	}}
	_, err = s.c.fileRequest(ctx, http.MethodPost, "batches/"+hex.EncodeToString(number), nil, s.shrink(body))
	return hasConn.Load(), err
}

// resumeBatch waits for the overlord after a batch was cut, and finishes the file at which that happened. It returns
// the files that are missing after that one.
func (s *sender) resumeBatch(ctx context.Context, number []byte, files []*batchFile) (_ []*batchFile, err error) {
	for backoff, began := s.c.timeouts.newBackoff(), time.Now(); ; {
		if files, err = s.findMissing(ctx, files); err == nil && len(files) == 0 {
			return nil, nil
		}
		at := uploadPath(bundle.UploadNumber(number, files[0].digest))
		var got haveFile
		if err == nil {
			got, err = s.c.fileRequest(ctx, http.MethodGet, at, nil, nil)
		}
		if err == nil {
			if _, err := s.uploadFrom(ctx, at, files[0].newSource(), got.Have); err != nil {
				return files, err
			}
			return files[1:], nil
		}

		if !IsBroken(err) || time.Since(began) > s.opt.Reconnect {
			return files, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return files, err
		}
	}
}

// sendAlone uploads a file with requests of its own, unless the overlord has it.
func (s *sender) sendAlone(ctx context.Context, f *batchFile) error {
	have, err := s.ask(ctx, http.MethodGet, "blobs/"+f.digest.String(), nil, nil)
	switch {
	case err != nil:
		return err
	case f.pack != nil && !have.Packs:
		return s.sendUnpacked(ctx, f)
	case have.All || f.pack != nil && s.sendOutline(ctx, f.pack, f.data):
		s.done += int64(len(f.data))
		s.progress(0)
		return nil
	}
	_, err = s.upload(ctx, f.newSource())
	return err
}
