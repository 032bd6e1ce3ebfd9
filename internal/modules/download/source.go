package download

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/place"
	"dominion/internal/sys/retry"
	"dominion/module"
)

// Backoff and timeouts for a source that sends nothing.
const (
	firstWait    = 100 * time.Millisecond
	mostWait     = 5 * time.Second
	pullPatience = 2 * time.Minute
	// An overlord that has just restarted may not know the order yet.
	deniedPatience = 10 * time.Second
)

const bufferSize = 128 << 10

// ErrMismatch is wrapped by the error for bytes that do not have their digest.
var ErrMismatch = errors.New("the received data does not match the digest")

const mismatchHint = "repeat the command, which replaces the overlord's copy if it is damaged"

// TransferError is a failure of the overlord or of the connection to it. The next file would fail too.
type TransferError struct{ error }

// Unwrap returns the cause.
func (t *TransferError) Unwrap() error { return t.error }

// Source is the overlord that sent a call. It serves one goroutine.
type Source struct {
	open          func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error)
	buf           []byte
	createUnnamed func(*place.Place) (*place.Draft, error)

	memory
	sequence
}

// NewSource returns the source of a call. It fails if the call did not come from an overlord.
func NewSource(env *module.Env) (*Source, error) {
	if env.Blob == nil {
		return nil, call.Errorf(call.Unavailable, "this call did not come from an overlord, so the files cannot be fetched")
	}
	return &Source{open: env.Blob, buf: make([]byte, bufferSize), createUnnamed: (*place.Place).CreateUnnamed}, nil
}

// ReadAll returns the verified content of a file, which is never nil. The caller limits size, and must not change the
// content.
func (s *Source) ReadAll(ctx context.Context, d blob.Digest, size int64) ([]byte, error) {
	content := bytes.NewBuffer(make([]byte, 0, min(size, blob.MaxPacked)))
	if err := s.StorePrivately(ctx, d, size, content); err != nil {
		return nil, err
	}
	if _, isRepeated := s.repeated[d]; isRepeated {
		s.repeated[d] = content.Bytes()
	}
	return content.Bytes(), nil
}

// ReadManifest returns a verified manifest.
func (s *Source) ReadManifest(ctx context.Context, digest string, size int64) (*blob.Manifest, error) {
	d, err := blob.ParseDigest(digest)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	text, err := s.ReadAll(ctx, d, size)
	if errors.Is(err, ErrMismatch) {
		return nil, call.Errorf(call.Failed, "the received manifest does not match %s; %s", d, mismatchHint)
	}
	if err != nil {
		return nil, err
	}

	m, err := blob.ReadManifest(bytes.NewBuffer(text))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return m, nil
}

// StorePrivately writes a file to w as it arrives, and fails unless it matches its digest. So w must be memory, or a
// file in the agent's state directory that nothing uses after an error. Modules may not call it.
func (s *Source) StorePrivately(ctx context.Context, d blob.Digest, size int64, w io.Writer) error {
	if pack := s.packOf[d]; s.isAwaited[pack] {
		s.readPack(ctx, pack)
	}
	if content := s.findInMemory(ctx, File{d, size}); content != nil {
		_, err := w.Write(content)
		return err
	}

	sum := sha256.New()
	if err := s.pull(ctx, d, 0, size, io.MultiWriter(w, sum)); err != nil {
		return err
	}
	return checkSum(sum.Sum(nil), d)
}

func checkSum(sum []byte, want blob.Digest) error {
	if blob.Digest(sum) != want {
		return newMismatch(want)
	}
	return nil
}

func newMismatch(want blob.Digest) error {
	return fmt.Errorf("%w %s; %s", ErrMismatch, want, mismatchHint)
}

// pull copies the bytes of a file from have up to size, and retries if the connection breaks. It returns a
// *TransferError, or the error of w.
func (s *Source) pull(ctx context.Context, d blob.Digest, have, size int64, w io.Writer) error {
	backoff, last := retry.Backoff{First: firstWait, Most: mostWait}, time.Now()
	for have < size {
		n, err := s.request(ctx, d, have, size-have, w)
		have += n
		if n > 0 {
			backoff.Reset()
			last = time.Now()
		}

		silent := time.Since(last)
		_, isTransfer := errors.AsType[*TransferError](err)
		switch {
		case err == nil:
			continue
		case ctx.Err() != nil:
			return &TransferError{context.Cause(ctx)}
		case !isTransfer:
			return err
		case call.CodeOf(err) == call.Denied && silent < deniedPatience:
		case blob.Lasting(err) || silent > pullPatience:
			return err
		case n > 0:
			continue
		}
		if backoff.Wait(ctx) != nil {
			return &TransferError{context.Cause(ctx)}
		}
	}
	return nil
}

// request asks once for a file, and copies at most rest bytes of the response.
func (s *Source) request(ctx context.Context, d blob.Digest, offset, rest int64, w io.Writer) (n int64, err error) {
	if err := s.seekFile(ctx, File{d, offset + rest}, offset); err != nil {
		return 0, &TransferError{err}
	}

	for n < rest {
		k, err := s.stream.Read(s.buf[:min(int64(len(s.buf)), rest-n)])
		if k > 0 {
			if _, err := w.Write(s.buf[:k]); err != nil {
				s.abandonStream()
				return n, err
			}
			n += int64(k)
		}
		if err != nil && n < rest {
			if errors.Is(err, io.EOF) {
				err = call.Errorf(call.Unavailable, "the download stopped after %d of %d bytes", offset+n, offset+rest)
			}
			s.Close()
			return n, &TransferError{err}
		}
	}
	s.finishFile()
	return n, nil
}
