package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/framelog"
)

const (
	fileMagic   = "DOMJRN1\n"
	headerSize  = 8 + 16 + 8 + 8 + 4
	frameMagic  = "\xd0JR\n"
	frameHeader = 12
	maxPayload  = 1 << 20 // of a frame; one record may exceed it
	maxOutput   = 1 << 20 // of a result; methods return no more
	maxDetail   = 1<<16 - 1
	maxRecord   = 1 + 16 + 4 + 4 + 8 + 8 + 2 + maxDetail + maxOutput
	maxFrame    = frameHeader + maxPayload + 4 + maxRecord
)

var frames = framelog.Format{Header: frameHeader, MaxFrame: maxFrame}

// ErrFile is wrapped by every error about malformed journal data.
var ErrFile = errors.New("malformed journal")

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// header is the beginning of a file.
type header struct {
	id           [16]byte
	birth, floor int64
}

func (h header) encode() []byte {
	b := []byte(fileMagic)
	b = append(b, h.id[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(h.birth))
	b = binary.BigEndian.AppendUint64(b, uint64(h.floor))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))
}

// parseHeader reads the header at the start of b. Errors wrap ErrFile.
func parseHeader(b []byte) (header, error) {
	if len(b) < headerSize || string(b[:8]) != fileMagic {
		return header{}, fmt.Errorf("%w: no header", ErrFile)
	}
	if binary.BigEndian.Uint32(b[headerSize-4:]) != crc32.Checksum(b[:headerSize-4], castagnoli()) {
		return header{}, fmt.Errorf("%w: header checksum mismatch", ErrFile)
	}
	h := header{
		id: [16]byte(b[8:]), birth: int64(binary.BigEndian.Uint64(b[24:])), floor: int64(binary.BigEndian.Uint64(b[32:])),
	}
	if h.birth < 0 || h.floor < 0 {
		return header{}, fmt.Errorf("%w: the header contains a time before 1970", ErrFile)
	}
	return h, nil
}

// beginFrame makes room for a frame's header.
func beginFrame(b []byte) []byte { return append(b[:0], make([]byte, frameHeader)...) }

// endFrame fills in the header of frame b for its offset in the file.
func endFrame(b []byte, id [16]byte, offset int64) []byte {
	copy(b, frameMagic)
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-frameHeader))
	binary.BigEndian.PutUint32(b[8:], frameSum(id, offset, b[4:8], b[frameHeader:]))
	return b
}

func frameSum(id [16]byte, offset int64, length, payload []byte) uint32 {
	head := binary.BigEndian.AppendUint64(id[:], uint64(offset))
	sum := crc32.Checksum(append(head, length...), castagnoli())
	return crc32.Update(sum, castagnoli(), payload)
}

// parseFrame returns the payload of the frame at the start of b, which was read at offset in the file. The
// payload aliases b. Errors wrap ErrFile.
func parseFrame(b []byte, id [16]byte, offset int64) ([]byte, error) {
	if len(b) < frameHeader || string(b[:4]) != frameMagic {
		return nil, fmt.Errorf("%w: no frame", ErrFile)
	}
	n := int64(binary.BigEndian.Uint32(b[4:]))
	if n == 0 || n > maxFrame-frameHeader || n > int64(len(b)-frameHeader) {
		return nil, fmt.Errorf("%w: invalid frame size (%d bytes)", ErrFile, n)
	}
	payload := b[frameHeader : frameHeader+n]
	if binary.BigEndian.Uint32(b[8:]) != frameSum(id, offset, b[4:8], payload) {
		return nil, fmt.Errorf("%w: frame checksum mismatch", ErrFile)
	}
	return payload, nil
}

// The kinds of records.
const (
	kindStarted  = 'S'
	kindFinished = 'F'
	kindReleased = 'R'
	kindDropped  = 'D'
	kindBirth    = 'B'
)

// record is a record of any kind. Only the fields of its kind are set.
type record struct {
	kind             byte
	job              call.JobID
	expiry           int64 // started; in a birth record, the time of birth
	overlord, method string
	ended            int64 // finished, dropped
	result           *fleetpb.Result
}

// append encodes the record with a length prefix.
func (r record) append(b []byte) []byte {
	from := len(b)
	b = append(b, 0, 0, 0, 0, r.kind)
	if r.kind == kindBirth {
		b = binary.BigEndian.AppendUint64(b, uint64(r.expiry))
	} else {
		b = append(b, r.job[:]...)
	}
	switch r.kind {
	case kindStarted:
		b = binary.BigEndian.AppendUint64(b, uint64(r.expiry))
		b = append(b, byte(len(r.overlord)))
		b = append(b, r.overlord...)
		b = append(b, r.method...)
	case kindFinished:
		sum := len(b)
		b = append(b, 0, 0, 0, 0)
		b = binary.BigEndian.AppendUint32(b, r.result.Code)
		b = binary.BigEndian.AppendUint64(b, r.result.TookUs)
		b = binary.BigEndian.AppendUint64(b, uint64(r.ended))
		b = binary.BigEndian.AppendUint16(b, uint16(len(r.result.Detail)))
		b = append(b, r.result.Detail...)
		b = append(b, r.result.Output...)
		binary.BigEndian.PutUint32(b[sum:], crc32.Checksum(b[sum+4:], castagnoli()))
	case kindDropped:
		b = binary.BigEndian.AppendUint32(b, r.result.Code)
		b = binary.BigEndian.AppendUint64(b, uint64(r.ended))
	}
	binary.BigEndian.PutUint32(b[from:], uint32(len(b)-from-4))
	return b
}

// size returns the number of bytes that append adds.
func (r record) size() int64 {
	switch r.kind {
	case kindStarted:
		return int64(4 + 17 + 8 + 1 + len(r.overlord) + len(r.method))
	case kindFinished:
		return int64(4 + 17 + 4 + 4 + 8 + 8 + 2 + len(r.result.Detail) + len(r.result.Output))
	case kindDropped:
		return 4 + 17 + 4 + 8
	case kindBirth:
		return 4 + 1 + 8
	}
	return 4 + 17
}

// parseRecord reads one record without its length; an output aliases b. Errors
// wrap ErrFile.
func parseRecord(b []byte) (record, error) {
	var r record
	if len(b) == 0 {
		return r, fmt.Errorf("%w: a record is empty", ErrFile)
	}
	r.kind = b[0]
	if r.kind == kindBirth {
		if len(b) != 9 || int64(binary.BigEndian.Uint64(b[1:])) <= 0 {
			return r, fmt.Errorf("%w: birth", ErrFile)
		}
		r.expiry = int64(binary.BigEndian.Uint64(b[1:]))
		return r, nil
	}
	if len(b) < 17 {
		return r, fmt.Errorf("%w: a record is too short (%d bytes)", ErrFile, len(b))
	}
	copy(r.job[:], b[1:])
	rest := b[17:]
	ok := false
	switch r.kind {
	case kindStarted:
		ok = r.parseStarted(rest)
	case kindFinished:
		ok = r.parseFinished(rest)
	case kindReleased:
		ok = len(rest) == 0
	case kindDropped:
		if ok = len(rest) == 12; ok {
			r.result = &fleetpb.Result{Code: binary.BigEndian.Uint32(rest)}
			r.ended = int64(binary.BigEndian.Uint64(rest[4:]))
		}
	}
	if !ok {
		return r, fmt.Errorf("%w: invalid record of type %q", ErrFile, r.kind)
	}
	return r, nil
}

func (r *record) parseStarted(b []byte) bool {
	if len(b) < 9 || len(b) < 9+int(b[8]) || len(b)-9-int(b[8]) > call.MaxMethod {
		return false
	}
	r.expiry = int64(binary.BigEndian.Uint64(b))
	name := 9 + int(b[8])
	r.overlord, r.method = string(b[9:name]), string(b[name:])
	return true
}

func (r *record) parseFinished(b []byte) bool {
	if len(b) < 26 || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:], castagnoli()) {
		return false
	}
	n := int(binary.BigEndian.Uint16(b[24:]))
	if len(b) < 26+n || len(b)-26-n > maxOutput {
		return false
	}
	r.ended = int64(binary.BigEndian.Uint64(b[16:]))
	r.result = &fleetpb.Result{
		Code: binary.BigEndian.Uint32(b[4:]), TookUs: binary.BigEndian.Uint64(b[8:]), Detail: string(b[26 : 26+n]),
	}
	if len(b) > 26+n {
		r.result.Output = b[26+n:]
	}
	return true
}

// records visits each record of a payload with its offset and size, not counting the length prefix.
func records(payload []byte, visit func(r record, at, size int64) error) error {
	for at := int64(0); at < int64(len(payload)); {
		rest := payload[at:]
		if len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) > int64(len(rest)-4) {
			return fmt.Errorf("%w: a record extends beyond its frame", ErrFile)
		}
		n := int64(binary.BigEndian.Uint32(rest))
		r, err := parseRecord(rest[4 : 4+n])
		if err != nil {
			return err
		}
		if err := visit(r, at+4, n); err != nil {
			return err
		}
		at += 4 + n
	}
	return nil
}

// scan visits each record in a file of size bytes, with its offset. It returns the offset after the last
// good frame and, in bad, why it stopped before the end of the file. If one record of a frame is
// malformed, none of that frame's records is visited.
func scan(f io.ReaderAt, size int64, id [16]byte, visit func(r record, offset, size int64)) (end int64, bad, err error) {
	return frames.Scan(f, headerSize, size, func(frame []byte, offset int64) (bad, _ error) {
		payload, bad := parseFrame(frame, id, offset)
		if bad == nil {
			bad = records(payload, func(record, int64, int64) error { return nil })
		}
		if bad != nil {
			return bad, nil
		}
		return nil, records(payload, func(r record, at, n int64) error {
			visit(r, offset+frameHeader+at, n)
			return nil
		})
	})
}

// frameAfter reports whether more follows the bad frame at offset than a crash explains.
func frameAfter(f io.ReaderAt, offset, size int64, id [16]byte) (at int64, found bool, err error) {
	return frames.FindDamage(f, offset, size, func(rest []byte, at int64) bool {
		_, err := parseFrame(rest, id, at)
		return err == nil && at > offset
	})
}
