package rootfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// pageSize is the unit of holes, in bytes.
const pageSize = 4096

// zeros is never written to.
var zeros [16 * pageSize]byte

type window [64 * pageSize]byte

var windows = sync.Pool{New: func() any { return new(window) }}

// An Extent is a range of a file, in bytes.
type Extent struct{ Offset, Length int64 }

// End returns the offset after the extent.
func (x Extent) End() int64 { return x.Offset + x.Length }

// AppendExtent adds an extent to a sorted list, and joins it to the last one if they touch.
func AppendExtent(list []Extent, x Extent) []Extent {
	if x.Length == 0 {
		return list
	}
	if n := len(list) - 1; n >= 0 && list[n].End() >= x.Offset {
		list[n].Length = max(list[n].End(), x.End()) - list[n].Offset
		return list
	}
	return append(list, x)
}

func whole(size int64) []Extent { return AppendExtent(nil, Extent{0, size}) }

func totalLength(list []Extent) (n int64) {
	for _, x := range list {
		n += x.Length
	}
	return n
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

// Holes returns the number of bytes that Data leaves out.
func (e *Entry) Holes() int64 { return e.Size - totalLength(e.Data) }

// Pages reads a file's content and calls emit for each run of 4096-byte pages that are not all zeros. Its time
// does not depend on the size of the holes. emit must not keep data.
func (e *Entry) Pages(content io.Reader, emit func(offset int64, data []byte) error) error {
	buf := windows.Get().(*window)
	defer windows.Put(buf)
	for todo := slices.Clone(e.Data); len(todo) > 0; {
		start, filled := todo[0].Offset/pageSize*pageSize, int64(0)
		for len(todo) > 0 {
			at := todo[0].Offset - start
			if at >= int64(len(buf)) || filled > 0 && at > roundUp(filled, pageSize) {
				break
			}
			clear(buf[filled:at])
			n := min(todo[0].Length, int64(len(buf))-at)
			if _, err := io.ReadFull(content, buf[at:at+n]); err != nil {
				return unexpected(err)
			}
			filled = at + n
			if todo[0] = (Extent{todo[0].Offset + n, todo[0].Length - n}); todo[0].Length == 0 {
				todo = todo[1:]
			}
		}
		end := min(roundUp(filled, pageSize), e.Size-start)
		clear(buf[filled:end])
		if err := emitRuns(start, buf[:end], emit); err != nil {
			return err
		}
	}
	return nil
}

func emitRuns(offset int64, data []byte, emit func(int64, []byte) error) error {
	from := 0
	for at := 0; at < len(data); at += pageSize {
		page := data[at:min(at+pageSize, len(data))]
		if !bytes.Equal(page, zeros[:len(page)]) {
			continue
		}
		if at > from {
			if err := emit(offset+int64(from), data[from:at]); err != nil {
				return err
			}
		}
		from = at + len(page)
	}
	if from == len(data) {
		return nil
	}
	return emit(offset+int64(from), data[from:])
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// A filler writes the runs of Pages to a stream, with zeros for the rest of its layout.
type filler struct {
	w      io.Writer
	layout []Extent // covers every run
	pos    int64
}

func (f *filler) emit(offset int64, data []byte) error {
	if err := f.fillTo(offset); err != nil {
		return err
	}
	f.pos += int64(len(data))
	_, err := f.w.Write(data)
	return err
}

func (f *filler) fillTo(offset int64) error {
	for ; len(f.layout) > 0; f.layout = f.layout[1:] {
		x := f.layout[0]
		for n := min(offset, x.End()) - max(f.pos, x.Offset); n > 0; n -= int64(len(zeros)) {
			if _, err := f.w.Write(zeros[:min(n, int64(len(zeros)))]); err != nil {
				return err
			}
		}
		if offset < x.End() {
			break
		}
	}
	f.pos = offset
	return nil
}

// WriteContent fills an empty file, with holes if the entry is sparse.
func (e *Entry) WriteContent(f *os.File, content io.Reader) error {
	if !e.Sparse {
		out := filler{w: f, layout: whole(e.Size)}
		if err := e.Pages(content, out.emit); err != nil {
			return err
		}
		return out.fillTo(e.Size)
	}
	err := e.Pages(content, func(offset int64, data []byte) error {
		_, err := f.WriteAt(data, offset)
		return err
	})
	if err != nil {
		return err
	}
	return f.Truncate(e.Size)
}

// dataExtents asks the file system where a file has data. If it cannot tell, the whole file counts.
func dataExtents(fd int, size int64) (list []Extent) {
	if size <= pageSize {
		return whole(size)
	}
	for pos := int64(0); pos < size; {
		start, err := unix.Seek(fd, pos, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && start >= size {
			break
		}
		if err != nil {
			return whole(size)
		}
		end, err := unix.Seek(fd, start, unix.SEEK_HOLE)
		if err != nil || start < pos || end <= start {
			return whole(size)
		}
		pos = min(end, size)
		list = AppendExtent(list, Extent{start, pos - start})
	}
	return list
}

// Content returns the reader of Data for the file that the entry describes.
func (e *Entry) Content(f io.ReaderAt) io.Reader {
	parts := make([]io.Reader, len(e.Data))
	for i, x := range e.Data {
		parts[i] = &exactReader{f, x}
	}
	return io.MultiReader(parts...)
}

// An exactReader reads one extent, and fails if the file ends before it.
type exactReader struct {
	f    io.ReaderAt
	rest Extent
}

func (r *exactReader) Read(p []byte) (int, error) {
	if r.rest.Length == 0 {
		return 0, io.EOF
	}
	n, err := r.f.ReadAt(p[:min(int64(len(p)), r.rest.Length)], r.rest.Offset)
	r.rest = Extent{r.rest.Offset + int64(n), r.rest.Length - int64(n)}
	if errors.Is(err, io.EOF) && r.rest.Length > 0 {
		err = errors.New("the file shrank while it was read")
	}
	return n, err
}
