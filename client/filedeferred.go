package client

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"syscall"

	"dominion/blob"
	"dominion/call"
)

// minDeferred is the size from which an upload takes long enough to be worth overlapping with the order.
const minDeferred = 64 << 20

// deferredFile is a file that Send has hashed, and Finish uploads.
type deferredFile struct {
	conn   *Conn
	opt    SendOptions
	path   string
	info   fs.FileInfo
	digest blob.Digest
	size   int64
	have   int64 // The overlord has these bytes from an earlier command.
}

// deferUpload creates the upload in which the overlord looks for a file that machines ask for.
func (s *sender) deferUpload(ctx context.Context, d blob.Digest, size int64) error {
	at := uploadPath(d.UploadNumber())
	got, err := s.c.fileRequest(ctx, http.MethodGet, at, nil, nil)
	if err == nil && got.Have == 0 {
		_, err = s.c.fileRequest(ctx, http.MethodPut, at, url.Values{"offset": {"0"}}, strings.NewReader(""))
	}
	if code := call.CodeOf(err); err != nil && code != call.Busy && code != call.Conflict { // Another command may send it.
		return err
	}
	s.done += size
	s.out.deferred = &deferredFile{
		conn: s.c, opt: SendOptions{Reconnect: s.opt.Reconnect}, digest: d, size: size, have: got.Have,
	}
	return nil
}

// Finish uploads the file that SendOptions.Defer has left out, if there is one. After an error the order cannot
// succeed on a machine that lacks the file, so the caller should cancel it.
func (s *Sent) Finish(ctx context.Context) error {
	if s.deferred == nil {
		return nil
	}
	if err := s.deferred.upload(ctx); err != nil {
		return fmt.Errorf("send %s: %w", s.deferred.path, err)
	}
	return nil
}

func (d *deferredFile) upload(ctx context.Context) error {
	f, err := os.OpenFile(d.path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	s := &sender{c: d.conn, opt: d.opt}
	src := &source{at: f, size: d.size, read: d.size, digest: &d.digest}
	if _, err = s.uploadFrom(ctx, uploadPath(d.digest.UploadNumber()), src, d.have); call.CodeOf(err) == call.Failed {
		if now, statErr := f.Stat(); statErr == nil && !now.ModTime().Equal(d.info.ModTime()) {
			return fmt.Errorf("%w (%v)", blob.ErrChanged, err)
		}
	}
	return err
}
