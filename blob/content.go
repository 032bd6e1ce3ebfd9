package blob

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// maxBuffered limits the bytes read from a file whose stat size is wrong. Some in /proc never end.
const maxBuffered = 64 << 20

// ErrChanged reports that a file no longer has the bytes that were read from it.
var ErrChanged = errors.New("the file changed while it was being read")

// Content reads the bytes that a regular file had when it was opened. Its Size is right
// even where stat is wrong, as in /proc and /sys.
type Content struct {
	*io.SectionReader
	// Buffered reports that stat was wrong, so the bytes are in memory. The modification time of such a
	// file does not show whether its bytes have changed.
	Buffered bool

	file *os.File
	info fs.FileInfo
}

// ContentOf measures a file that was just opened with O_NONBLOCK; info is its Stat. If the
// size in info is wrong, ContentOf reads the file to its end, and fails beyond 64 MiB.
// The caller keeps f open while it uses the result.
func ContentOf(f *os.File, info fs.FileInfo) (*Content, error) {
	c := &Content{SectionReader: io.NewSectionReader(f, 0, info.Size()), file: f, info: info}
	if sizeHolds(f, info.Size()) {
		return c, nil
	}
	b, err := io.ReadAll(io.LimitReader(nonblocking{f}, maxBuffered+1))
	if err == nil && len(b) > maxBuffered {
		err = fmt.Errorf("the file does not report its size, and is larger than %d MiB", maxBuffered>>20)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: f.Name(), Err: err}
	}
	if len(b) > 0 || info.Size() > 0 {
		c.SectionReader, c.Buffered = io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))), true
	}
	return c, nil
}

// sizeHolds reports whether the file ends at size, or a writer has moved its end since.
func sizeHolds(f *os.File, size int64) bool {
	if size == 0 {
		return false
	}
	if n, _ := f.ReadAt(make([]byte, 2), size-1); n == 1 { // a persistent error shows up in the next read
		return true
	}
	now, err := f.Stat()
	return err == nil && now.Size() != size
}

// nonblocking returns io.EOF where a read would block, as in /proc/kmsg.
type nonblocking struct{ file *os.File }

// Read implements io.Reader.
func (r nonblocking) Read(b []byte) (n int, err error) {
	raw, err := r.file.SyscallConn()
	if err != nil {
		return 0, err
	}
	if closed := raw.Control(func(fd uintptr) { n, err = syscall.Read(int(fd), b) }); closed != nil {
		return 0, closed
	}
	switch {
	case errors.Is(err, syscall.EINTR):
		return 0, nil
	case errors.Is(err, syscall.EAGAIN), err == nil && n == 0:
		return 0, io.EOF
	}
	return max(n, 0), err
}

// Verify returns ErrChanged unless the file still begins with the bytes that hash to read. It rereads a
// modified file, because stat cannot tell a log that grew from one that was truncated and then grew beyond
// its old size.
func (c *Content) Verify(ctx context.Context, read Digest) error {
	if c.Buffered {
		return nil
	}
	now, err := c.file.Stat()
	if err != nil || now.Size() == c.Size() && now.ModTime().Equal(c.info.ModTime()) {
		return err
	}
	sum, again := sha256.New(), io.NewSectionReader(c.file, 0, c.Size())
	for err == nil {
		if _, err = io.CopyN(sum, again, 4<<20); ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if Digest(sum.Sum(nil)) != read {
		return ErrChanged
	}
	return nil
}
