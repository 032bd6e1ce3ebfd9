package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"sync"

	"dominion/blob"
	"dominion/call"
)

// minDeferred is the size from which an upload takes long enough to be worth overlapping with the order.
const minDeferred = 64 << 20

// sendLarge hashes a file that is too large for a batch, and uploads it unless the overlord has it or Finish will.
func (s *sender) sendLarge(ctx context.Context, path string, content *blob.Content) (*blob.Digest, error) {
	// An approver must be able to read the file before the order starts.
	defers := s.opt.Defer && len(s.paths) == 1 && content.Size() >= minDeferred && !s.c.mayHaveRoster()
	checked, from := &checkedFile{file: content, size: content.Size()}, io.Reader(content)
	if defers { // No upload will show progress.
		from = s.countFrom(0, content)
	}
	d, err := checked.hash(ctx, from)
	if err == nil {
		err = content.Verify(ctx, d)
	}
	if err != nil {
		return nil, &sourceError{err}
	}

	f := &outgoing{digest: d, size: checked.size, content: checked, number: d.UploadNumber()}
	if defers && s.announceUpload(ctx, f) {
		s.done += f.size
		s.out.deferred = func(ctx context.Context) error { return s.sendDeferred(ctx, path, f, checked) }
	} else if err := s.sendSingly(ctx, f); err != nil {
		return nil, err
	}
	return &d, nil
}

// announceUpload creates the upload in which the overlord looks for a file that machines ask for. It reports whether
// the order may come before the file.
func (s *sender) announceUpload(ctx context.Context, f *outgoing) bool {
	have, err := s.askFor(ctx, f)
	f.wasAsked = err == nil
	if f.isPresent || !have.Follows {
		return false
	}
	_, err = s.c.fileRequest(ctx, http.MethodPut, fmt.Sprintf("uploads/%x?offset=0", f.number), nil)
	return err == nil || call.CodeOf(err) == call.Busy || call.CodeOf(err) == call.Conflict // Then it exists already.
}

// Finish uploads the file that SendOptions.Defer has left out, if there is one. After an error the order cannot
// succeed on a machine that lacks the file, so the caller should cancel it.
func (s *Sent) Finish(ctx context.Context) error {
	if s.deferred == nil {
		return nil
	}
	return s.deferred(ctx)
}

func (s *sender) sendDeferred(ctx context.Context, path string, f *outgoing, checked *checkedFile) error {
	file, err := openLocalFile(path)
	if err == nil {
		defer file.Close()
		checked.file, s.opt = file, SendOptions{Reconnect: s.opt.Reconnect} // The job shows the progress now.
		err = s.sendSingly(ctx, f)
	}
	if err != nil {
		return fmt.Errorf("send %s: %w", path, err)
	}
	return nil
}

const (
	checkedPiece = 256 << 10
	piecesAhead  = 4 // are read before they are hashed
)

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

// hash returns the digest of the file's bytes, and notes the CRC of each piece. Nothing else can begin before it ends,
// so one goroutine reads the next pieces while another hashes.
func (c *checkedFile) hash(ctx context.Context, from io.Reader) (blob.Digest, error) {
	sum := sha256.New()
	read, free := make(chan []byte, piecesAhead), make(chan []byte, piecesAhead)
	for range piecesAhead {
		free <- nil
	}
	var hasher sync.WaitGroup
	hasher.Go(func() {
		for piece := range read {
			sum.Write(piece)
			free <- piece
		}
	})

	err := c.readPieces(ctx, from, free, read)
	close(read)
	hasher.Wait()
	return blob.Digest(sum.Sum(nil)), err
}

// readPieces reads the file into buffers from free, and passes them to read.
func (c *checkedFile) readPieces(ctx context.Context, from io.Reader, free <-chan []byte, read chan<- []byte) error {
	for rest := c.size; rest > 0 && ctx.Err() == nil; rest -= checkedPiece {
		piece := slices.Grow((<-free)[:0], checkedPiece)[:min(checkedPiece, rest)]
		if _, err := io.ReadFull(from, piece); err != nil {
			return explainEarlyEnd(err)
		}
		c.sums = append(c.sums, crc32.ChecksumIEEE(piece))
		read <- piece
	}
	return context.Cause(ctx)
}

// explainEarlyEnd returns blob.ErrChanged for a file that has become shorter.
func explainEarlyEnd(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return blob.ErrChanged
	}
	return err
}

// ReadAt returns at most the rest of one piece, which only a SectionReader's Read accepts.
func (c *checkedFile) ReadAt(p []byte, offset int64) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first := offset - offset%checkedPiece; first != c.offset || len(c.piece) == 0 {
		piece := slices.Grow(c.piece[:0], checkedPiece)[:min(checkedPiece, c.size-first)]
		c.piece = piece[:0]
		if n, err := c.file.ReadAt(piece, first); n < len(piece) {
			return 0, explainEarlyEnd(err)
		}
		if crc32.ChecksumIEEE(piece) != c.sums[first/checkedPiece] {
			return 0, blob.ErrChanged
		}
		c.piece, c.offset = piece, first
	}
	return copy(p, c.piece[offset-c.offset:]), nil
}
