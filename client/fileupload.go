package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/wire/bundle"
)

// outgoing is a file, a pack or a manifest on its way to the overlord.
type outgoing struct {
	digest    blob.Digest
	size      int64
	content   io.ReaderAt
	number    []byte // number names the upload in which the overlord keeps the bytes that have arrived.
	arrived   int64  // arrived counts those bytes, as of the last question.
	isPresent bool   // isPresent reports whether the overlord has answered that it has the file.
	wasAsked  bool   // wasAsked saves the next trySingle its question.

	members []*outgoing // members are the files of a pack, which has no content or data until it is sent.
	data    []byte      // data is the content, unless the file is too large for a batch.
}

func newOutgoing(d blob.Digest, data []byte) *outgoing {
	return &outgoing{
		digest: d, size: int64(len(data)), content: bytes.NewReader(data), number: d.UploadNumber(), data: data,
	}
}

// retry repeats try while the connection is broken or another request uses its upload. It gives up when no bytes have
// arrived for SendOptions.Reconnect, and at once if the overlord was never reached.
func (s *sender) retry(ctx context.Context, try func(context.Context) error) error {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { s.hasConnected.Store(true) },
	})
	backoff, hasTold := s.c.timeouts.newBackoff(), false
	var since, failed time.Time
	for {
		err := try(ctx)
		isCut := IsBroken(err) && s.hasConnected.Load()
		if code := call.CodeOf(err); !isCut && code != call.Conflict && code != call.Busy {
			return err
		}

		if s.hasAdvanced || since.IsZero() {
			s.hasAdvanced, hasTold, since = false, false, time.Now()
			backoff.Reset()
		}
		if failed.Sub(since) > s.opt.Reconnect { // Only this try could see what the one before had achieved.
			return err
		}
		failed = time.Now()
		if isCut && !hasTold && s.opt.Retrying != nil {
			hasTold = true
			s.opt.Retrying(err)
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// askFor asks whether the overlord has a file, and whether a job may follow its upload.
func (s *sender) askFor(ctx context.Context, f *outgoing) (haveFile, error) {
	have, err := s.c.fileRequest(ctx, http.MethodGet, fmt.Sprintf("blobs/%s?size=%d", f.digest, f.size), nil)
	f.isPresent = have.All
	return have, err
}

// sendSingly uploads those files that the overlord lacks, each with requests of its own.
func (s *sender) sendSingly(ctx context.Context, files ...*outgoing) error {
	for _, f := range files {
		end := s.done + f.size
		if err := s.retry(ctx, func(ctx context.Context) error { return s.trySingle(ctx, f) }); err != nil {
			return err
		}
		s.advanceTo(end)
	}
	return nil
}

func (s *sender) trySingle(ctx context.Context, f *outgoing) error {
	if !f.wasAsked {
		if _, err := s.askFor(ctx, f); err != nil {
			return err
		}
	}
	f.wasAsked = false
	if f.isPresent {
		return nil
	}
	return s.finishUpload(ctx, f)
}

// finishUpload sends the bytes that a file's upload lacks, and lets the overlord verify the whole.
func (s *sender) finishUpload(ctx context.Context, f *outgoing) error {
	upload := fmt.Sprintf("uploads/%x", f.number)
	got, err := s.c.fileRequest(ctx, http.MethodGet, upload, nil)
	if err != nil {
		return err
	}
	s.hasAdvanced, f.arrived = got.Have > f.arrived, got.Have
	if f.arrived < f.size {
		if err := s.sendRest(ctx, f); err != nil {
			return err
		}
	}

	_, err = s.c.fileRequest(ctx, http.MethodPost, fmt.Sprintf("%s?digest=%s&size=%d", upload, f.digest, f.size), nil)
	// Another command may have finished the upload, or a crash may have damaged its earlier bytes, which are gone now.
	if code := call.CodeOf(err); code == call.NotFound || code == call.Failed && f.arrived > 0 {
		return call.Errorf(call.Conflict, "%s", call.DetailOf(err))
	}
	s.hasAdvanced = s.hasAdvanced || err == nil
	return err
}

func (s *sender) sendRest(ctx context.Context, f *outgoing) error {
	content := f.content
	if f.members != nil {
		content = bytes.NewReader(f.encodePack(false))
	}
	rest := s.countFrom(f.arrived, io.NewSectionReader(content, f.arrived, f.size-f.arrived))
	route, body := "uploads", io.Reader(rest)
	if !s.c.Local() {
		route, body = "blocks", s.shrink(rest)
	}

	got, err := s.c.fileRequest(ctx, http.MethodPut, fmt.Sprintf("%s/%x?offset=%d", route, f.number, f.arrived), body)
	if local := rest.err.Load(); local != nil {
		return local
	}
	if err == nil && got.Have != f.size {
		return &brokenError{call.Errorf(call.Unavailable, "the overlord received only %d of %d bytes",
			got.Have, f.size)}
	}
	return err
}

// shrink returns the body of an upload as blocks.
func (s *sender) shrink(body io.Reader) io.Reader {
	link := bundle.Far
	if s.c.Local() {
		link = bundle.Local
	} else if s.c.transports.distance.isNear() {
		link = bundle.Near
	}
	return bundle.NewShrinker(body, link)
}

// advanceTo reports that so many bytes are done.
func (s *sender) advanceTo(done int64) {
	s.done = done
	if s.opt.Progress != nil {
		s.opt.Progress(done, s.all)
	}
}

// counted is a reader that reports its progress and remembers its error. It shares nothing with its sender, because the
// HTTP client may still read the body of a request that has failed.
type counted struct {
	from      io.Reader
	done, all int64
	report    func(done, all int64) // report may be nil.
	err       atomic.Pointer[sourceError]
}

// countFrom reports the bytes of from as those that follow an offset in the current file.
func (s *sender) countFrom(offset int64, from io.Reader) *counted {
	return &counted{from: from, done: s.done + offset, all: s.all, report: s.opt.Progress}
}

// Read implements io.Reader.
func (c *counted) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	c.done += int64(n)
	if c.report != nil {
		c.report(min(c.done, c.all), c.all)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		c.err.Store(&sourceError{err})
	}
	return n, err
}
