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
// endian, with the top bit set if it is compressed. Uploads have the same format.
const MessageEncoding = "dominion-zstd"

const (
	messageHeader = 4
	packedBit     = 1 << 31
)

// EncodeBlock returns a block behind its header. It reuses the memory of buf.
func (e *Encoder) EncodeBlock(buf, block []byte, mayShrink bool) []byte {
	buf = append(buf[:0], make([]byte, messageHeader)...)
	isPacked := false
	if mayShrink {
		buf, isPacked = e.Shrink(buf, block)
	}

	header := uint32(len(buf)-messageHeader) | packedBit
	if !isPacked {
		buf, header = append(buf, block...), uint32(len(block))
	}
	binary.BigEndian.PutUint32(buf, header)
	return buf
}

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
		w.buf = w.encoder.EncodeBlock(w.buf, block, w.Budget.Allow(len(block)))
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
	Limit int64 // Limit is the most bytes that a message may expand to. Zero refuses every message.
	// Charge gets the size of each block that was expanded, and Read fails with its error. It may be nil.
	Charge func(bytes int) error

	from        io.Reader
	expanded    int64
	wire, plain []byte
	rest        []byte // rest is the unread part of the current block.
}

// Reset begins a message. It never fails.
func (r *MessageReader) Reset(from io.Reader) error {
	r.from, r.expanded, r.rest = from, 0, nil
	return nil
}

// Read implements io.Reader. An error about the bytes wraps ErrMalformed.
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
		return nil, explainCut(err)
	}
	header := binary.BigEndian.Uint32(head[:])
	size := int(header &^ packedBit)
	if size == 0 || int64(size) > min(MaxBlock, r.Limit) {
		return nil, fmt.Errorf("%w: the block size is %d bytes", ErrMalformed, size)
	}

	r.wire = slices.Grow(r.wire[:0], size)[:size]
	if _, err := io.ReadFull(r.from, r.wire); err != nil {
		return nil, explainCut(err)
	}
	block := r.wire
	if header&packedBit != 0 {
		r.plain = slices.Grow(r.plain[:0], MaxBlock)[:MaxBlock]
		n, err := Expand(r.plain, r.wire)
		if err == nil && r.Charge != nil {
			err = r.Charge(n)
		}
		if err != nil {
			return nil, err
		}
		block = r.plain[:n]
	}

	r.expanded += int64(len(block))
	if r.expanded > r.Limit {
		return nil, fmt.Errorf("%w: the message is larger than %d bytes", ErrMalformed, r.Limit)
	}
	return block, nil
}

// Close implements io.Closer.
func (*MessageReader) Close() error { return nil }

// explainCut keeps an end inside a block from passing for the end of the message.
func explainCut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: unexpected end of data", ErrMalformed)
	}
	return err
}
