package framelog

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
)

const firstByte = 0xd0

// Format has the sizes of a log's frames, in bytes.
type Format struct {
	Header   int64
	MaxFrame int64 // MaxFrame includes the header.
}

// Scan passes each frame between two offsets to take, which must not keep it. Of a frame with an impossible length, it
// passes only the header. take returns why the frame is bad, or an error of its own. Either stops the scan, and end is
// the offset after the last good frame.
func (f Format) Scan(
	r io.ReaderAt, from, size int64, take func(frame []byte, offset int64) (bad, err error),
) (end int64, bad, err error) {
	var frame []byte
	for end = from; end < size; end += int64(len(frame)) {
		frame, err = f.readFrame(r, frame, end, size)
		if err == nil {
			bad, err = take(frame, end)
		}
		if bad != nil || err != nil {
			break
		}
	}
	return end, bad, err
}

func (f Format) readFrame(r io.ReaderAt, buf []byte, offset, size int64) ([]byte, error) {
	header, err := ReadAt(r, buf, offset, min(size-offset, f.Header))
	if int64(len(header)) < f.Header {
		return header, err
	}
	if n := f.measureFrame(header); n <= min(f.MaxFrame, size-offset) {
		return ReadAt(r, header, offset, n)
	}
	return header, nil
}

func (f Format) measureFrame(header []byte) int64 {
	return f.Header + int64(binary.BigEndian.Uint32(header[4:]))
}

// IsComplete reports whether the frame at an offset ends exactly with the file.
func (f Format) IsComplete(r io.ReaderAt, offset, size int64) bool {
	header, err := ReadAt(r, nil, offset, min(size-offset, f.Header))
	return err == nil && int64(len(header)) == f.Header && f.measureFrame(header) == size-offset
}

// FindDamage reports whether more follows the last good frame than a crash can leave: too many bytes, or a frame that
// isLater accepts. isLater gets the rest of the file from a possible frame on.
func (f Format) FindDamage(
	r io.ReaderAt, end, size int64, isLater func(rest []byte, offset int64) bool,
) (at int64, found bool, _ error) {
	if size-end > f.MaxFrame {
		return end + f.MaxFrame, true, nil
	}
	rest, err := ReadAt(r, nil, end, size-end)
	for i := range rest {
		if at = end + int64(i); rest[i] == firstByte && isLater(rest[i:], at) {
			return at, true, nil
		}
	}
	return 0, false, err
}

// Settle cuts a file of some size off after its last good frame, and syncs it. A process that was killed may have left
// that frame unsynced.
func Settle(f *os.File, end, size int64) error {
	if end < size {
		if err := f.Truncate(end); err != nil {
			return err
		}
	}
	return f.Sync()
}

// ReadAt returns n bytes of a file, in the room of buf if that is large enough.
func ReadAt(r io.ReaderAt, buf []byte, offset, n int64) ([]byte, error) {
	buf = slices.Grow(buf[:0], int(n))[:n]
	if _, err := r.ReadAt(buf, offset); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return buf, nil
}
