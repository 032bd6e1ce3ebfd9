package client

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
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
	uplink uplink
	path   string
	digest blob.Digest
	size   int64
	sums   []uint32 // They are the CRCs of its pieces.
	have   int64    // The overlord has these bytes from an earlier command.
}

// deferUpload creates the upload in which the overlord looks for a file that machines ask for.
func (s *sender) deferUpload(ctx context.Context, d blob.Digest, size int64, sums []uint32) error {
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
		conn: s.c, opt: SendOptions{Reconnect: s.opt.Reconnect}, digest: d, size: size, sums: sums, have: got.Have,
		uplink: s.uplink,
	}
	return nil
}

// Finish uploads the file that SendOptions.Defer has left out, if there is one. After an error the order cannot
// succeed on a machine that lacks the file, so the caller should cancel it.
func (s *Sent) Finish(ctx context.Context) error {
	if s.deferred == nil {
		return nil
	}
	if err := s.deferred.upload(ctx); errors.Is(err, blob.ErrChanged) {
		return fmt.Errorf("send %s: %w; agents up to 0.3.0 may keep .dominion-copy-%x.part beside the destination, "+
			"which you can delete", s.deferred.path, err, s.deferred.digest[:8])
	} else if err != nil {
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
	s := &sender{c: d.conn, opt: d.opt, uplink: d.uplink}
	src := &source{at: &checkedFile{file: f, size: d.size, sums: d.sums}, size: d.size, read: d.size, digest: &d.digest}
	_, err = s.uploadFrom(ctx, uploadPath(d.digest.UploadNumber()), src, d.have)
	return err
}

const checkedPiece = 256 << 10

// checkedFile returns only the bytes that were hashed, or blob.ErrChanged. Each hop would keep other bytes under the
// file's digest, and they would spoil the next copy that resumes there.
type checkedFile struct {
	file io.ReaderAt
	size int64
	sums []uint32

	mu     sync.Mutex // The HTTP client may still read the body of a request that has failed.
	piece  []byte     // It is empty unless it was checked.
	offset int64      // The piece begins there.
}

// ReadAt returns at most the rest of one piece, which only a section accepts.
func (c *checkedFile) ReadAt(p []byte, offset int64) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first := offset - offset%checkedPiece; first != c.offset || len(c.piece) == 0 {
		piece := slices.Grow(c.piece[:0], checkedPiece)[:min(checkedPiece, c.size-first)]
		c.piece = piece[:0]
		if n, err := c.file.ReadAt(piece, first); n < len(piece) {
			return 0, err
		}
		if crc32.ChecksumIEEE(piece) != c.sums[first/checkedPiece] {
			return 0, blob.ErrChanged
		}
		c.piece, c.offset = piece, first
	}
	return copy(p, c.piece[offset-c.offset:]), nil
}
