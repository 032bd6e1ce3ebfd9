package compress

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// MessageEncoding is the name under which client and overlord negotiate compressed answers.
//
// Such a message is a series of blocks of at most MaxBlock bytes. Four bytes precede each: its length on the wire, big
// endian, with the top bit set if it is compressed.
const MessageEncoding = "dominion-zstd"

const (
	messageHeader = 4
	packedBit     = 1 << 31
)

// A MessageWriter compresses one message after the other. It implements connect.Compressor.
type MessageWriter struct {
	Budget *Budget // Required.

	to      io.Writer
	encoder Encoder
	buf     []byte
}

// Reset begins a message.
func (w *MessageWriter) Reset(to io.Writer) { w.to, w.encoder = to, Encoder{} }

// Write implements io.Writer. It holds nothing back.
func (w *MessageWriter) Write(p []byte) (int, error) {
	written := 0
	for block := range slices.Chunk(p, MaxBlock) {
		w.buf = append(w.buf[:0], make([]byte, messageHeader)...)
		isPacked := false
		if w.Budget.Allow(len(block)) {
			w.buf, isPacked = w.encoder.Shrink(w.buf, block)
		}

		header := uint32(len(w.buf)-messageHeader) | packedBit
		if !isPacked {
			w.buf, header = append(w.buf, block...), uint32(len(block))
		}
		binary.BigEndian.PutUint32(w.buf, header)
		if _, err := w.to.Write(w.buf); err != nil {
			return written, err
		}
		written += len(block)
	}
	return written, nil
}

// Close implements io.Closer.
func (*MessageWriter) Close() error { return nil }

// A MessageReader expands one message after the other. It implements connect.Decompressor.
type MessageReader struct {
	Limit int // Limit is the most bytes that a message may expand to. Zero refuses every message.

	from        io.Reader
	expanded    int
	wire, plain []byte
	rest        []byte // rest is the unread part of the current block.
}

// Reset begins a message. It never fails.
func (r *MessageReader) Reset(from io.Reader) error {
	r.from, r.expanded, r.rest = from, 0, nil
	return nil
}

// Read implements io.Reader. Every error but io.EOF wraps ErrMalformed.
func (r *MessageReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		block, err := r.readBlock()
		if err != nil {
			return 0, err
		}
		r.rest = block
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *MessageReader) readBlock() ([]byte, error) {
	var head [messageHeader]byte
	if _, err := io.ReadFull(r.from, head[:]); errors.Is(err, io.EOF) {
		return nil, io.EOF
	} else if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	header := binary.BigEndian.Uint32(head[:])
	size := int(header &^ packedBit)
	if size == 0 || size > min(MaxBlock, r.Limit) {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrMalformed, size)
	}

	r.wire = slices.Grow(r.wire[:0], size)[:size]
	if _, err := io.ReadFull(r.from, r.wire); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	block := r.wire
	if header&packedBit != 0 {
		r.plain = slices.Grow(r.plain[:0], MaxBlock)[:MaxBlock]
		n, err := Expand(r.plain, r.wire)
		if err != nil {
			return nil, err
		}
		block = r.plain[:n]
	}

	r.expanded += len(block)
	if r.expanded > r.Limit {
		return nil, fmt.Errorf("%w: the message has more than %d bytes", ErrMalformed, r.Limit)
	}
	return block, nil
}

// Close implements io.Closer.
func (*MessageReader) Close() error { return nil }
