package rootfs

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
)

// Node scripts may unpack an image with busybox, which knows no sparse entries. So holes are written as zeros,
// up to this many bytes in one image. Beyond that, a node could not hold the zeros in its memory anyway.
const maxZeros = 8 << 30

// maxExtents keeps a sparse map below the 1 MiB that archive/tar reads.
const maxExtents = 40_000

// A Writer writes an uncompressed image.
type Writer struct {
	w     io.Writer
	zeros int64 // written in place of holes so far
	// Data is the number of bytes that the files take once they are unpacked.
	Data int64
}

// NewWriter writes an image to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w} }

// Write adds an entry, and returns its line of the manifest. content yields the Data of a regular file.
func (w *Writer) Write(e *Entry, content io.Reader) (line string, err error) {
	layout, holes := whole(e.Size), e.Holes()
	mapped := e.Sparse && holes > 0 && w.zeros+holes >= maxZeros
	switch {
	case mapped:
		layout = sparseLayout(e)
	case e.Sparse:
		w.zeros += holes
	}
	if w.Data += roundUp(e.Size, pageSize); e.Sparse {
		w.Data -= holes
	}
	head, err := headers(e, layout, mapped)
	if err != nil {
		return "", err
	}
	if _, err := w.w.Write(head); err != nil {
		return "", err
	}
	fields := e.fields()
	if e.Type == tar.TypeReg {
		sum, err := w.content(e, content, layout)
		if err != nil {
			return "", err
		}
		fields = append(fields, sum)
	}
	return quote(e.Name) + " " + strings.Join(fields, " ") + "\n", nil
}

// content writes the parts of a file that layout covers, and returns the field with its digest.
func (w *Writer) content(e *Entry, content io.Reader, layout []Extent) (string, error) {
	out, sum := filler{w: w.w, layout: layout}, newContentSum(e.Size, e.Holes() > maxHashedHoles)
	err := e.Pages(content, func(offset int64, data []byte) error {
		sum.add(offset, data)
		return out.emit(offset, data)
	})
	if err == nil {
		err = out.fillTo(e.Size)
	}
	if err != nil {
		return "", err
	}
	stored := totalLength(layout)
	_, err = w.w.Write(zeros[:roundUp(stored, blockSize)-stored])
	return sum.field(), err
}

// Close writes the end marker.
func (w *Writer) Close() error {
	_, err := w.w.Write(zeros[:2*blockSize])
	return err
}

// sparseLayout covers the data of a file with at most maxExtents extents of whole pages.
func sparseLayout(e *Entry) []Extent {
	for gap := int64(0); ; gap = max(2*gap, pageSize) {
		var layout []Extent
		for _, x := range e.Data {
			start, end := x.Offset/pageSize*pageSize, min(roundUp(x.End(), pageSize), e.Size)
			if n := len(layout) - 1; n >= 0 && start-layout[n].End() <= gap {
				start = min(start, layout[n].End())
			}
			layout = AppendExtent(layout, Extent{start, end - start})
		}
		if len(layout) <= maxExtents {
			return layout
		}
	}
}

// headers returns all blocks before the content of an entry. archive/tar writes neither sparse entries nor PAX
// records before a GNU header, so its output is amended.
func headers(e *Entry, layout []Extent, mapped bool) ([]byte, error) {
	var b bytes.Buffer
	if records := e.records(); len(records) > 0 {
		w := tar.NewWriter(&b)
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, Name: "PaxHeader", PAXRecords: records}); err != nil {
			return nil, err
		}
		if err := w.Flush(); err != nil {
			return nil, err
		}
		setType(b.Bytes(), tar.TypeXHeader)
	}
	h := &tar.Header{
		Format: tar.FormatGNU, Typeflag: e.Type, Name: "./" + e.Name, Linkname: e.Link, Size: totalLength(layout),
		Mode: int64(e.Mode), Uid: e.UID, Gid: e.GID, ModTime: e.ModTime, Devmajor: int64(e.Major), Devminor: int64(e.Minor),
	}
	switch {
	case e.Name == ".":
		h.Name = "./"
	case e.Type == tar.TypeDir:
		h.Name += "/"
	case e.Type == tar.TypeLink:
		h.Linkname = "./" + e.Link
	}
	if err := tar.NewWriter(&b).WriteHeader(h); err != nil {
		return nil, err
	}
	if mapped {
		return appendSparseMap(b.Bytes(), layout, e.Size), nil
	}
	return b.Bytes(), nil
}

func (e *Entry) records() map[string]string {
	records := make(map[string]string)
	for name, value := range e.Attrs {
		records[xattrRecord+strings.ReplaceAll(strings.ReplaceAll(name, "%", "%25"), "=", "%3D")] = value
	}
	if t := e.ModTime; t.Nanosecond() != 0 && t.Unix() >= 0 {
		records["mtime"] = fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond())
	}
	switch {
	case e.Sparse:
		records["comment"] = commentSparse
	case e.Size >= presumeSparse:
		records["comment"] = commentDense
	}
	return records
}

// appendSparseMap turns the header at the end of head into that of a sparse file.
func appendSparseMap(head []byte, layout []Extent, size int64) []byte {
	if n := len(layout); n == 0 || layout[n-1].End() < size {
		layout = append(layout[:n:n], Extent{size, 0}) // GNU tar takes the length of the file from the last extent
	}
	header := len(head) - blockSize
	putNumber(head[header+realSizeField:], size)
	for at, count := header+mapField, extentsInFirst; ; at, count = len(head)-blockSize, extentsInNext {
		n := min(count, len(layout))
		for i, x := range layout[:n] {
			putNumber(head[at+2*i*numberSize:], x.Offset)
			putNumber(head[at+(2*i+1)*numberSize:], x.Length)
		}
		if layout = layout[n:]; len(layout) == 0 {
			break
		}
		head[at+2*count*numberSize] = 1 // another block follows
		head = append(head, zeros[:blockSize]...)
	}
	setType(head[header:], tar.TypeGNUSparse)
	return head
}

func putNumber(field []byte, n int64) {
	if n < 1<<33 {
		copy(field, fmt.Sprintf("%011o\x00", n))
		return
	}
	field[0] = 0x80
	binary.BigEndian.PutUint64(field[numberSize-8:], uint64(n))
}

// setType changes the type of a header, and renews its checksum.
func setType(header []byte, typ byte) {
	header[typeField] = typ
	copy(header[checksumField:], "        ")
	sum := 0
	for _, c := range header[:blockSize] {
		sum += int(c)
	}
	copy(header[checksumField:], fmt.Sprintf("%06o\x00 ", sum))
}
