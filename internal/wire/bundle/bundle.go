// Package bundle has the formats in which many files travel together, so that they share their round trips.
// docs/protocol/files.md describes their use. Numbers are in network order.
//
//	format    is a sequence of
//	question  a byte, 1 for a file of the pack before it and else 0; 32 bytes of digest
//	batch     a byte, 1 for the outline of a pack and else 0; 32 bytes of digest; 8 bytes of size; the content
//	blocks    4 bytes of size, whose top bit is set if the block is a zstd frame; the block
//	hint      4 bytes of size; the content
package bundle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"dominion/blob"
	"dominion/internal/wire/compress"
)

const (
	// MaxDigests limits the entries of a question, and the files of a batch.
	MaxDigests = 1 << 16
	// MaxBatch limits the bytes of a batch's contents.
	MaxBatch = 64 << 20
	// MaxMore limits the files that follow the first in a download.
	MaxMore = 1024
	// MaxMoreBytes limits a download of several files, so that other downloads get their turn.
	MaxMoreBytes = 64 << 20
)

// ErrMalformed marks bytes that do not have their format, or that exceed its limits.
var ErrMalformed = compress.ErrMalformed

// markedSize is the size of a flag and a digest.
const markedSize = 1 + len(blob.Digest{})

func appendMarked(b []byte, flag bool, d blob.Digest) []byte {
	if flag {
		return append(append(b, 1), d[:]...)
	}
	return append(append(b, 0), d[:]...)
}

// readMarked fills entry, which begins with a flag and a digest. It returns io.EOF only before the first byte.
func readMarked(r io.Reader, entry []byte) (flag bool, d blob.Digest, err error) {
	_, err = io.ReadFull(r, entry)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errCut
	} else if err == nil && entry[0] > 1 {
		err = fmt.Errorf("%w: unknown entry type %d", ErrMalformed, entry[0])
	}
	return entry[0] == 1, blob.Digest(entry[1:]), err
}

var errCut = fmt.Errorf("%w: unexpected end of data", ErrMalformed)

// AppendQuestion asks whether a file is missing. isPacked marks a file of the last pack that was asked for.
func AppendQuestion(question []byte, d blob.Digest, isPacked bool) []byte {
	return appendMarked(question, isPacked, d)
}

// Answer has a bit for each entry of a question, from the lowest bit of the first byte on.
type Answer []byte

// IsMissing reports whether the file at a position of the question must be sent. So must one beyond the answer.
func (a Answer) IsMissing(position int) bool {
	return position/8 >= len(a) || a[position/8]&(1<<(position%8)) != 0
}

// AnswerQuestion calls isMissing for each entry of a question, in their order.
func AnswerQuestion(question io.Reader, isMissing func(d blob.Digest, isPacked bool) bool) (Answer, error) {
	var answer Answer
	for i := 0; ; i++ {
		isPacked, d, err := readMarked(question, make([]byte, markedSize))
		switch {
		case errors.Is(err, io.EOF):
			return answer, nil
		case err != nil:
			return nil, err
		case i == MaxDigests:
			return nil, fmt.Errorf("%w: more than %d digests", ErrMalformed, MaxDigests)
		case i%8 == 0:
			answer = append(answer, 0)
		}
		if isMissing(d, isPacked) {
			answer[i/8] |= 1 << (i % 8)
		}
	}
}

// Header precedes the content of each file in a batch.
type Header struct {
	Digest    blob.Digest
	Size      int64 // Size counts the bytes that follow, also for an outline.
	IsOutline bool
}

// Append appends the encoded header.
func (h Header) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(appendMarked(b, h.IsOutline, h.Digest), uint64(h.Size))
}

// ReadBatch calls take for each file of a batch. It skips the content that take leaves, and stops at its first error.
// A content that is cut short gives an error, and not io.EOF.
func ReadBatch(batch io.Reader, take func(h Header, content io.Reader) error) error {
	room := uint64(MaxBatch)
	for files := 0; ; files++ {
		header := make([]byte, markedSize+8)
		isOutline, d, err := readMarked(batch, header)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		size := binary.BigEndian.Uint64(header[markedSize:])
		if size > room || files == MaxDigests {
			return fmt.Errorf("%w: more than %d files or %d bytes", ErrMalformed, MaxDigests, MaxBatch)
		}
		room -= size

		content := &exactReader{from: batch, rest: int64(size)}
		if err := take(Header{Digest: d, Size: int64(size), IsOutline: isOutline}, content); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, content); err != nil {
			return err
		}
	}
}

// UploadNumber returns the number of the upload that keeps the beginning of a file when its batch is cut.
func UploadNumber(batch []byte, d blob.Digest) []byte {
	number := make([]byte, len(blob.UploadID{}))
	copy(number, batch)
	for i := range number {
		number[i] ^= d[i]
	}
	return number
}

// exactReader reads a number of bytes that must follow.
type exactReader struct {
	from io.Reader
	rest int64
}

// Read implements io.Reader.
func (r *exactReader) Read(p []byte) (int, error) {
	if r.rest == 0 {
		return 0, io.EOF
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.rest)])
	r.rest -= int64(n)
	switch {
	case !errors.Is(err, io.EOF):
		return n, err
	case r.rest > 0:
		return n, errCut
	}
	return n, nil
}
