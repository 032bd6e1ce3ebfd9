package rootfs

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// The layout of a tar's header, and of GNU's sparse map in it and in the blocks that extend it.
const (
	blockSize      = 512
	sizeField      = 124
	checksumField  = 148
	typeField      = 156
	magicField     = 257
	mapField       = 386
	realSizeField  = 483
	numberSize     = 12
	extentsInFirst = 4
	extentsInNext  = 21
)

// Types of GNU tar that archive/tar has no name for.
const (
	typeDumpDir = 'D' // a directory of an incremental backup
	typeLabel   = 'V'
)

// Limits of a Reader, in bytes.
const (
	maxHeaders = 8 << 20  // before the content of one entry
	maxTail    = 16 << 20 // after the last entry: padding to a tape block
)

// Values of the PAX record "comment", which other programs ignore.
const (
	commentSparse = "sparse"
	commentDense  = "dense"
)

// Most tars do not record holes, so a file of this size counts as sparse unless its entry says otherwise.
const presumeSparse = 1 << 20

// A Reader reads an uncompressed tar in the formats V7, ustar, GNU, star and PAX. Unlike archive/tar, which parses
// the headers for it, it tells where the holes are and does not expand them.
type Reader struct {
	in      tap
	end     int64 // of the current entry's content
	entries int
	// Terminated reports, after io.EOF, whether the tar had its end marker.
	Terminated bool
}

// A tap counts the bytes of a stream, and can record them.
type tap struct {
	*bufio.Reader
	pos       int64
	recording bool
	recorded  []byte
}

func (t *tap) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	t.pos += int64(n)
	if t.recording {
		if len(t.recorded) > maxHeaders {
			return 0, errors.New("the headers of a tar entry are too long")
		}
		t.recorded = append(t.recorded, p[:n]...)
	}
	return n, err
}

func (t *tap) skipTo(pos int64) error {
	if pos <= t.pos {
		return nil
	}
	_, err := io.CopyN(io.Discard, struct{ io.Reader }{t}, pos-t.pos)
	return err
}

// NewReader reads a tar from r.
func NewReader(r io.Reader) *Reader { return &Reader{in: tap{Reader: bufio.NewReaderSize(r, 64<<10)}} }

// Read yields the Data of the current entry.
func (r *Reader) Read(p []byte) (int, error) {
	if r.in.pos >= r.end {
		return 0, io.EOF
	}
	n, err := r.in.Read(p[:min(int64(len(p)), r.end-r.in.pos)])
	if r.in.pos == r.end && errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, unexpected(err)
}

// Next returns the next entry. It returns io.EOF once it has read the stream to its end.
func (r *Reader) Next() (*Entry, error) {
	for {
		h, err := r.header()
		if errors.Is(err, io.EOF) {
			return nil, r.tail()
		}
		if err != nil {
			return nil, fmt.Errorf("read the tar: %w", err)
		}
		if r.entries++; r.entries > MaxEntries {
			return nil, fmt.Errorf("the tar has more than %d entries", MaxEntries)
		}
		if h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == typeLabel {
			continue
		}
		name, err := cleanName(h.Name)
		if err != nil {
			return nil, err
		}
		e, err := r.entry(name, h)
		if err != nil {
			return nil, fmt.Errorf("%.200q: %w", name, err)
		}
		return e, nil
	}
}

func (r *Reader) header() (*tar.Header, error) {
	r.in.recorded = r.in.recorded[:0]
	if err := r.in.skipTo(r.end); err != nil {
		return nil, unexpected(err)
	}
	if err := r.in.skipTo(roundUp(r.in.pos, blockSize)); err != nil {
		return nil, err
	}
	r.in.recording = true
	h, err := tar.NewReader(&r.in).Next()
	r.in.recording, r.end = false, r.in.pos
	return h, err
}

// tail reads what follows the last entry, so that a decompressor checks its checksum.
func (r *Reader) tail() error {
	r.Terminated = len(r.in.recorded) > 0 && bytes.Equal(r.in.recorded, zeros[:min(len(r.in.recorded), 2*blockSize)])
	if len(r.in.recorded) > 0 && !r.Terminated {
		return fmt.Errorf("read the tar: %w", io.ErrUnexpectedEOF)
	}
	for range maxTail / blockSize {
		block, err := r.in.Peek(blockSize)
		switch {
		case errors.Is(err, io.EOF):
			return io.EOF
		case err != nil:
			return fmt.Errorf("read the end of the tar: %w", err)
		case IsTar(block):
			return errors.New("a second tar follows the end of the first; join tars with tar --concatenate")
		}
		_, _ = r.in.Discard(blockSize) // the block is in the buffer
	}
	return fmt.Errorf("more than %d bytes follow the end of the tar", maxTail)
}

// IsTar reports whether data begins with a tar header in a format newer than V7.
func IsTar(data []byte) bool {
	return len(data) > magicField && bytes.HasPrefix(data[magicField:], []byte("ustar"))
}

func (r *Reader) entry(name string, h *tar.Header) (e *Entry, err error) {
	e = &Entry{
		Name: strings.Clone(name), Type: h.Typeflag, Mode: uint32(h.Mode & 0o7777), UID: h.Uid, GID: h.Gid, ModTime: h.ModTime,
		User: h.Uname, Group: h.Gname,
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
		if strings.HasSuffix(h.Name, "/") && h.Size == 0 { // a directory as the oldest programs wrote it
			e.Type = tar.TypeDir
			break
		}
		e.Type, e.Size = tar.TypeReg, h.Size
		err = r.locateData(e, h)
	case typeDumpDir:
		e.Type = tar.TypeDir
		r.end += min(h.Size, maxSize)
	case tar.TypeLink:
		e.Link, err = cleanName(h.Linkname)
	case tar.TypeSymlink:
		e.Link = strings.Clone(h.Linkname)
	case tar.TypeChar, tar.TypeBlock:
		if uint64(h.Devmajor) > maxMajor || uint64(h.Devminor) > maxMinor {
			err = fmt.Errorf("the device number %d:%d is out of range", h.Devmajor, h.Devminor)
		}
		e.Major, e.Minor = uint32(h.Devmajor), uint32(h.Devminor)
	case tar.TypeDir, tar.TypeFifo:
	default:
		err = fmt.Errorf("the entry has the unknown type %q; unpack the tar and import the directory", h.Typeflag)
	}
	if err == nil {
		err = e.check()
	}
	if err == nil {
		err = e.takeRecords(h.PAXRecords)
	}
	return e, err
}

// locateData sets Data and Sparse, and the end of the content.
func (r *Reader) locateData(e *Entry, h *tar.Header) error {
	if err := e.check(); err != nil {
		return err
	}
	numbers, sparse, err := sparseMap(h, r.in.recorded)
	if err != nil {
		return err
	}
	if !sparse {
		numbers = []int64{0, e.Size}
		comment := h.PAXRecords["comment"]
		sparse = comment == commentSparse || comment != commentDense && e.Size >= presumeSparse && !r.atSwapFile()
	}
	pos := int64(0)
	for ; len(numbers) >= 2; numbers = numbers[2:] {
		x := Extent{numbers[0], numbers[1]}
		if x.Offset < pos || x.Length < 0 || x.Length > e.Size-x.Offset {
			return errSparseMap
		}
		e.Data, pos = AppendExtent(e.Data, x), x.End()
	}
	e.Sparse = sparse
	r.end += totalLength(e.Data)
	return nil
}

// atSwapFile reports whether the content is a swap area, which the kernel refuses if it has holes.
func (r *Reader) atSwapFile() bool {
	page, _ := r.in.Peek(pageSize) // a short tar fails at the next read
	return bytes.HasSuffix(page, []byte("SWAPSPACE2"))
}

var errSparseMap = errors.New("the sparse file map is malformed")

// sparseMap returns the offsets and lengths of a sparse entry, in turns. raw holds the bytes that archive/tar has
// read and accepted for this entry.
func sparseMap(h *tar.Header, raw []byte) (numbers []int64, sparse bool, err error) {
	major, list := h.PAXRecords["GNU.sparse.major"], h.PAXRecords["GNU.sparse.map"]
	switch {
	case h.Typeflag == tar.TypeGNUSparse:
		numbers, err = gnuMap(ownHeader(raw))
	case major == "1" && h.PAXRecords["GNU.sparse.minor"] == "0":
		numbers, err = paxMap(ownHeader(raw))
	case major == "0" || major == "" && list != "":
		numbers, err = decimals(strings.FieldsFunc(list, func(c rune) bool { return c == ',' }))
	case major != "":
		err = fmt.Errorf("unknown sparse file format %.10q", major)
	default:
		return nil, false, nil
	}
	return numbers, true, err
}

// ownHeader skips the headers that hold long names and PAX records.
func ownHeader(raw []byte) []byte {
	for len(raw) >= blockSize {
		if t := raw[typeField]; t != tar.TypeXHeader && t != tar.TypeGNULongName && t != tar.TypeGNULongLink {
			return raw
		}
		size := number(raw[sizeField:])
		if size < 0 || size > int64(len(raw)) {
			break
		}
		raw = raw[min(blockSize+roundUp(size, blockSize), int64(len(raw))):]
	}
	return nil
}

// number reads a numeric field, octal or base 256. It returns a negative number for a damaged one.
func number(field []byte) (n int64) {
	field = field[:numberSize]
	if field[0] == 0x80 {
		for _, c := range field[1:] {
			if n > maxSize {
				return -1
			}
			n = n<<8 | int64(c)
		}
		return n
	}
	n, err := strconv.ParseInt("0"+strings.Trim(string(field), " \x00"), 8, 64)
	if err != nil {
		return -1
	}
	return n
}

func gnuMap(raw []byte) (numbers []int64, err error) {
	for start, count := mapField, extentsInFirst; len(raw) >= blockSize; start, count = 0, extentsInNext {
		end := start + count*2*numberSize
		for at := start; at < end && raw[at] != 0; at += 2 * numberSize {
			numbers = append(numbers, number(raw[at:]), number(raw[at+numberSize:]))
		}
		if raw[end] == 0 {
			return numbers, nil
		}
		raw = raw[blockSize:]
	}
	return nil, errSparseMap
}

// paxMap reads the map of format 1.0, which follows the header: a count and the numbers, one on each line.
func paxMap(raw []byte) ([]int64, error) {
	if len(raw) < blockSize {
		return nil, errSparseMap
	}
	lines := strings.Split(string(raw[blockSize:]), "\n")
	count, err := strconv.Atoi(lines[0])
	if err != nil || count < 0 || count > (len(lines)-1)/2 {
		return nil, errSparseMap
	}
	return decimals(lines[1 : 1+2*count])
}

func decimals(words []string) (numbers []int64, err error) {
	numbers = make([]int64, len(words))
	for i, word := range words {
		if numbers[i], err = strconv.ParseInt(word, 10, 64); err != nil {
			return nil, errSparseMap
		}
	}
	return numbers, nil
}
