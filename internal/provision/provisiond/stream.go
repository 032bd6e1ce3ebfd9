package provisiond

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"path"
	"time"
)

// progressEvery is the time between two lines about a long download.
const progressEvery = 10 * time.Second

// A download passes a file on while it arrives, so that a node needs no memory for a copy. It continues after
// a lost connection. Reading ends with io.EOF only if the digest is right.
type download struct {
	*io.PipeReader
	cancel context.CancelCauseFunc
	done   chan struct{}

	// The goroutine owns the fields below.
	out      *io.PipeWriter
	remote   remote
	have     int64
	sum      hash.Hash
	progress io.Writer
	shown    time.Time
}

// stream starts a download. Its error wraps fs.ErrNotExist if the server has no such file.
func (f *fetcher) stream(ctx context.Context, progress io.Writer) (io.ReadCloser, error) {
	d := &download{done: make(chan struct{}), sum: sha256.New(), progress: progress, shown: time.Now()}
	err := f.retry(ctx, func() (grew bool, err error) {
		d.remote, err = f.describe(ctx)
		return false, err
	})
	if r, ok := errors.AsType[*refusal](err); ok && r.Status == http.StatusNotFound {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("fetch %s: %w", path.Base(f.path), err)
	}
	ctx, d.cancel = context.WithCancelCause(ctx)
	d.PipeReader, d.out = io.Pipe()
	go func() {
		defer close(d.done)
		err := f.retry(ctx, func() (bool, error) {
			before := d.have
			err := d.resume(ctx, f)
			return d.have > before, err
		})
		if err == nil && digest(d.sum.Sum(nil)) != d.remote.digest {
			err = fmt.Errorf("%w: the file's digest does not match", errNotWhole)
		}
		if err != nil {
			err = fmt.Errorf("fetch %s: %v", path.Base(f.path), err) // a wrapped io.EOF would look like the end
		}
		_ = d.out.CloseWithError(err) // it never fails
	}()
	return d, nil
}

// resume makes one attempt to get the rest.
func (d *download) resume(ctx context.Context, f *fetcher) error {
	if d.have == d.remote.size {
		return nil
	}
	header := http.Header{}
	if d.have > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", d.have))
	}
	resp, err := f.request(ctx, http.MethodGet, header)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if sum, err := parseDigest(resp.Header.Get("Digest")); err != nil || sum != d.remote.digest {
		d.cancel(errors.New("the file changed during the download")) // its first part is unpacked already
		return context.Cause(ctx)
	}
	if want := fmt.Sprintf("bytes %d-%d/%d", d.have, d.remote.size-1, d.remote.size); d.have > 0 && resp.Header.Get("Content-Range") != want {
		return fmt.Errorf("the server sent the range %.80q instead of %q", resp.Header.Get("Content-Range"), want)
	}
	body := newStallReader(resp.Body)
	defer body.stop()
	_, err = io.CopyBuffer(d, io.LimitReader(body, d.remote.size-d.have), make([]byte, 128<<10))
	if err == nil && d.have < d.remote.size {
		err = fmt.Errorf("%w: %d of %d bytes", errNotWhole, d.have, d.remote.size)
	}
	return err
}

// Write passes bytes from the server to the reader.
func (d *download) Write(p []byte) (int, error) {
	n, err := d.out.Write(p)
	d.sum.Write(p[:n])
	if d.have += int64(n); time.Since(d.shown) >= progressEvery {
		d.shown = time.Now()
		fmt.Fprintf(d.progress, "%s: %d of %d MiB\n", Unpack, d.have>>20, d.remote.size>>20)
	}
	return n, err
}

// Close ends the download and waits for its goroutine.
func (d *download) Close() error {
	d.cancel(io.ErrClosedPipe)
	err := d.PipeReader.Close()
	<-d.done
	return err
}
