package bundle

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"dominion/internal/wire/compress"
)

// compressedBit marks a compressed block in its size.
const compressedBit = 1 << 31

// Link is what a sender knows about its connection before it sends.
type Link int

// The kinds of links.
const (
	Local Link = iota // A Local link is never worth compressing for.
	Near              // A Near link gets compressed blocks when it has proved slow.
	Far               // A Far link gets them until compressing has proved slower than the link.
)

const (
	slowRate = 30e6 // slowRate is in bytes a second. Any processor compresses several times as many.
	// plainTrial is how long a sender waits for the link before it judges the rate.
	plainTrial = 200 * time.Millisecond
	// compressedTrial is more bytes than the buffers on the way hold, so that a slow link makes the sender wait.
	compressedTrial = 16 << 20
)

// A gauge finds out whether the link or the processor limits a stream.
type gauge struct {
	isLinkSlow     bool
	sent           int
	waited, worked time.Duration
}

// noteBlock counts the bytes of a block on the link, the wait until they were taken, and the time to compress them.
func (g *gauge) noteBlock(sent int, waited, worked time.Duration) {
	g.sent, g.waited, g.worked = g.sent+sent, g.waited+waited, g.worked+worked
	switch {
	case !g.isLinkSlow && g.waited >= plainTrial:
		*g = gauge{isLinkSlow: float64(g.sent) < slowRate*g.waited.Seconds()}
	case g.isLinkSlow && g.sent >= compressedTrial:
		*g = gauge{isLinkSlow: g.waited > g.worked}
	}
}

// NewShrinker returns the bytes of from as blocks. The pace at which they are read decides which are compressed.
func NewShrinker(from io.Reader, link Link) io.Reader {
	return &shrinker{
		from: from, link: link, gauge: gauge{isLinkSlow: link == Far}, plain: make([]byte, sizeBytes+compress.MaxBlock),
	}
}

type shrinker struct {
	from    io.Reader
	err     error // err has ended from.
	link    Link
	gauge   gauge
	encoder compress.Encoder

	plain, shrunk []byte // These buffers begin with room for the size.
	block         []byte // block is the latest block, in one of the buffers.
	taken         int    // taken counts its bytes that were read.
	readyAt       time.Time
	worked        time.Duration
}

// Read implements io.Reader.
func (s *shrinker) Read(p []byte) (int, error) {
	for s.taken == len(s.block) {
		if s.err != nil {
			return 0, s.err
		}
		if len(s.block) > 0 && s.link != Local {
			s.gauge.noteBlock(len(s.block), time.Since(s.readyAt), s.worked)
		}
		s.makeBlock()
	}
	n := copy(p, s.block[s.taken:])
	s.taken += n
	return n, nil
}

func (s *shrinker) makeBlock() {
	end := sizeBytes
	for end < len(s.plain) && s.err == nil {
		var n int
		n, s.err = s.from.Read(s.plain[end:])
		end += n
	}
	if end == sizeBytes {
		return
	}

	began, flag := time.Now(), uint32(0)
	s.block, s.taken = s.plain[:end], 0
	if s.gauge.isLinkSlow {
		var hasShrunk bool
		s.shrunk, hasShrunk = s.encoder.Shrink(append(s.shrunk[:0], s.plain[:sizeBytes]...), s.plain[sizeBytes:end])
		if hasShrunk {
			s.block, flag = s.shrunk, compressedBit
		}
	}
	binary.BigEndian.PutUint32(s.block, flag|uint32(len(s.block)-sizeBytes))
	s.readyAt = time.Now()
	s.worked = s.readyAt.Sub(began)
}

// NewExpander returns the bytes that the blocks in from stand for. It calls charge with the size of each block that it
// has expanded, and fails with its error.
func NewExpander(from io.Reader, charge func(bytes int) error) io.Reader {
	return &expander{plain: exactReader{from: from}, charge: charge}
}

type expander struct {
	plain    exactReader // plain is the rest of a block that is not compressed.
	expanded []byte      // expanded is the rest of one that was.
	buffers  *struct{ in, out [compress.MaxBlock]byte }
	charge   func(bytes int) error
}

// Read implements io.Reader.
func (e *expander) Read(p []byte) (int, error) {
	if e.plain.rest == 0 && len(e.expanded) == 0 {
		if err := e.beginBlock(); err != nil {
			return 0, err
		}
	}
	if e.plain.rest > 0 {
		return e.plain.Read(p)
	}
	n := copy(p, e.expanded)
	e.expanded = e.expanded[n:]
	return n, nil
}

func (e *expander) beginBlock() error {
	var number [sizeBytes]byte
	if _, err := io.ReadFull(e.plain.from, number[:]); err != nil {
		return explainEnd(err)
	}
	word := binary.BigEndian.Uint32(number[:])
	size := word &^ compressedBit
	if size == 0 || size > compress.MaxBlock {
		return fmt.Errorf("%w: a block of %d bytes", ErrMalformed, size)
	}
	if word&compressedBit == 0 {
		e.plain.rest = int64(size)
		return nil
	}

	if e.buffers == nil {
		e.buffers = new(struct{ in, out [compress.MaxBlock]byte })
	}
	if err := readRest(e.plain.from, e.buffers.in[:size]); err != nil {
		return err
	}
	n, err := compress.Expand(e.buffers.out[:], e.buffers.in[:size])
	if err != nil {
		return fmt.Errorf("%w: %v", ErrMalformed, err) // The cause may be io.EOF.
	}
	e.expanded = e.buffers.out[:n]
	return e.charge(n)
}
