package bundle

import (
	"io"
	"math"
	"time"

	"dominion/internal/wire/compress"
)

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
		from: from, link: link, gauge: gauge{isLinkSlow: link == Far}, plain: make([]byte, compress.MaxBlock),
	}
}

type shrinker struct {
	from    io.Reader
	err     error // err has ended from.
	link    Link
	gauge   gauge
	encoder compress.Encoder

	plain   []byte
	block   []byte // block is the latest block, encoded.
	taken   int    // taken counts its bytes that were read.
	readyAt time.Time
	worked  time.Duration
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
	end := 0
	for end < len(s.plain) && s.err == nil {
		var n int
		n, s.err = s.from.Read(s.plain[end:])
		end += n
	}
	if end == 0 {
		return
	}

	began := time.Now()
	s.block, s.taken = s.encoder.EncodeBlock(s.block, s.plain[:end], s.gauge.isLinkSlow), 0
	s.readyAt = time.Now()
	s.worked = s.readyAt.Sub(began)
}

// NewExpander returns the bytes that the blocks in from stand for. It calls charge with the size of each block that it
// has expanded, and fails with its error.
func NewExpander(from io.Reader, charge func(bytes int) error) io.Reader {
	r := &compress.MessageReader{Limit: math.MaxInt64, Charge: charge}
	_ = r.Reset(from) // It never fails.
	return r
}
