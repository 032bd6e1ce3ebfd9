// Package compress shrinks the blocks of a stream with zstd (RFC 8878).
//
// Each block is a frame of its own. So the size of a block tells nothing about another stream, a stream holds no
// memory between its blocks, and a block never expands beyond the buffer that its reader offers.
package compress

import (
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// MaxBlock is the largest block, before it is compressed.
const MaxBlock = 128 << 10

// minBlock is the smallest block that is worth a try.
const minBlock = 512

// mostSkipped is how many blocks in a row a stream that does not shrink sends without a try.
const mostSkipped = 256

// ErrMalformed marks bytes that are no compressed block, or that expand beyond the limit.
var ErrMalformed = errors.New("malformed or too large")

// The codecs are made at their first use, because most commands need neither. Both may be used concurrently.
var (
	sharedEncoder = sync.OnceValue(func() *zstd.Encoder {
		return mustAccept(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithWindowSize(MaxBlock), zstd.WithEncoderConcurrency(2)))
	})
	sharedDecoder = sync.OnceValue(func() *zstd.Decoder {
		return mustAccept(zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(MaxBlock),
			zstd.WithDecoderMaxWindow(MaxBlock)))
	})
)

func mustAccept[T any](codec T, err error) T {
	if err != nil {
		panic("invalid zstd options: " + err.Error())
	}
	return codec
}

// An Encoder compresses the blocks of one stream. After a block that does not shrink, it tries ever fewer of the next,
// so that an archive or a video costs almost no CPU. The zero value is ready; it is not for concurrent use.
type Encoder struct {
	skip, pause int // skip is how many blocks pass before the next try, and pause how many did before this one.
}

// Shrink appends the compressed block to dst. If the block should travel as it is, it returns dst and false. That is so
// for a block above MaxBlock, and for one that would not lose an eighth.
func (e *Encoder) Shrink(dst, block []byte) ([]byte, bool) {
	if len(block) < minBlock || len(block) > MaxBlock {
		return dst, false
	}
	if e.skip > 0 {
		e.skip--
		return dst, false
	}

	out := sharedEncoder().EncodeAll(block, dst)
	if len(out)-len(dst) > len(block)-len(block)/8 {
		e.pause = min(2*e.pause+1, mostSkipped)
		e.skip = e.pause
		return dst, false
	}
	e.pause = 0
	return out, true
}

// Expand writes a block into buf and returns its length. A block that is larger than buf or MaxBlock is malformed.
func Expand(buf, compressed []byte) (int, error) {
	limit := min(len(buf), MaxBlock)
	block, err := sharedDecoder().DecodeAll(compressed, buf[:0:limit])
	if err != nil {
		return 0, fmt.Errorf("%w: %v", ErrMalformed, err) // The cause may be io.EOF.
	}
	if len(block) == 0 || len(block) > limit {
		return 0, fmt.Errorf("%w: the block size is %d bytes", ErrMalformed, len(block))
	}
	if &block[0] != &buf[0] { // The decoder has moved to a buffer of its own.
		copy(buf, block)
	}
	return len(block), nil
}
