package logcompare

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"

	"dominion/call"
)

// Sizes of a spool. The part being compared is decoded in memory, at about ten times its size.
const (
	spoolParts = 256
	spoolBlock = 16 << 10 // bytes buffered per part
	spoolMost  = 4 << 20  // a part with more bytes is divided
	spoolDepth = 4        // how often a part may be divided; the records of one job stay together
)

var errSpool = errors.New("malformed spool")

// spool keeps log records in an unlinked file until all records of a job can be compared together. Memory
// use therefore does not grow with the logs.
type spool struct {
	file  *os.File
	end   int64
	seed  maphash.Seed
	parts [spoolParts]spoolPart
}

// spoolPart holds the records of some of the jobs, in order of arrival.
type spoolPart struct {
	blocks []spoolPiece
	buf    []byte
	size   int
}

type spoolPiece struct {
	at   int64
	size int
}

// spooled is one record.
type spooled struct {
	job   call.JobID
	log   int   // the number of a machine, or overlordLog
	index int64 // in that log
	leaf  []byte
}

// newSpool creates an empty spool in a directory that suits large temporary files.
func newSpool() (*spool, error) {
	dir := cmp.Or(os.Getenv("TMPDIR"), "/var/tmp") // /tmp is memory on many machines
	f, err := os.CreateTemp(dir, "dominion-verify-")
	if err != nil {
		f, err = os.CreateTemp("", "dominion-verify-")
	}
	if err != nil {
		return nil, fmt.Errorf("create a temporary file for the comparison: %w", err)
	}
	if err := os.Remove(f.Name()); err != nil { // leaves no file behind, even after a crash
		return nil, errors.Join(err, f.Close())
	}
	return &spool{file: f, seed: maphash.MakeSeed()}, nil
}

func (s *spool) close() error { return s.file.Close() }

// write appends b to the file and returns its offset.
func (s *spool) write(b []byte) (at int64, err error) {
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return 0, fmt.Errorf("write the temporary file for the comparison: %w", err)
	}
	at = s.end
	s.end += int64(len(b))
	return at, nil
}

func (s *spool) add(r spooled) error {
	p := &s.parts[maphash.Bytes(s.seed, r.job[:])%spoolParts]
	before := len(p.buf)
	p.buf = append(p.buf, r.job[:]...)
	p.buf = binary.AppendVarint(p.buf, int64(r.log))
	p.buf = binary.AppendVarint(p.buf, r.index)
	p.buf = binary.AppendUvarint(p.buf, uint64(len(r.leaf)))
	p.buf = append(p.buf, r.leaf...)
	p.size += len(p.buf) - before
	if len(p.buf) < spoolBlock {
		return nil
	}
	at, err := s.write(p.buf)
	if err != nil {
		return err
	}
	p.blocks = append(p.blocks, spoolPiece{at, len(p.buf)})
	if p.buf = p.buf[:0]; cap(p.buf) > 4*spoolBlock { // a large record has grown the buffer
		p.buf = nil
	}
	return nil
}

// each passes the records of a part to take, in order. A record is valid only during the call.
func (s *spool) each(p *spoolPart, take func(spooled) error) error {
	for _, b := range p.blocks {
		buf := make([]byte, b.size)
		if _, err := io.ReadFull(io.NewSectionReader(s.file, b.at, int64(b.size)), buf); err != nil {
			return fmt.Errorf("read the temporary file for the comparison: %w", err)
		}
		if err := eachSpooled(buf, take); err != nil {
			return err
		}
	}
	return eachSpooled(p.buf, take)
}

func eachSpooled(b []byte, take func(spooled) error) error {
	for len(b) > 0 {
		var r spooled
		b = b[copy(r.job[:], b):]
		log, n := binary.Varint(b)
		b = b[max(n, 0):]
		index, m := binary.Varint(b)
		b = b[max(m, 0):]
		size, k := binary.Uvarint(b)
		if b = b[max(k, 0):]; n <= 0 || m <= 0 || k <= 0 || size > uint64(len(b)) {
			return errSpool
		}
		r.log, r.index, r.leaf, b = int(log), index, b[:size], b[size:]
		if err := take(r); err != nil {
			return err
		}
	}
	return nil
}

// groups passes the records to take in groups that fit into memory, and calls done after each group. All
// records of a job are in one group, in order.
func (s *spool) groups(take func(spooled) error, done func(), depth int) error {
	for i := range s.parts {
		p := &s.parts[i]
		if p.size <= spoolMost || depth == spoolDepth {
			if err := s.each(p, take); err != nil {
				return err
			}
			done()
			continue
		}
		if err := s.divide(p, take, done, depth); err != nil {
			return err
		}
	}
	return nil
}

func (s *spool) divide(p *spoolPart, take func(spooled) error, done func(), depth int) error {
	smaller, err := newSpool()
	if err != nil {
		return err
	}
	defer smaller.close() //nolint:errcheck // nothing is kept
	if err := s.each(p, smaller.add); err != nil {
		return err
	}
	return smaller.groups(take, done, depth+1)
}
