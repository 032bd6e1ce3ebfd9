package audit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"dominion/internal/sys/framelog"
)

// A FileLog file is a header followed by frames, one for each fsync.
// Numbers are big-endian, CRCs are CRC-32C.
//
//	header: "DOMLOG1\n" | u32 length of body | u32 CRC of body | body: u8 length of log id, log id, tree before the first leaf (Tree.AppendBinary)
//	frame:  "\xd0LG\n"  | u32 length of payload | u64 index of first leaf | u32 CRC of length, index and payload | payload: (u32 length | leaf)…
const (
	fileMagic   = "DOMLOG1\n"
	frameMagic  = "\xd0LG\n"
	frameHeader = 20
	maxHeader   = 8 << 10
	maxPayload  = 1 << 20
)

var frames = framelog.Format{Header: frameHeader, MaxFrame: frameHeader + maxPayload + MaxMinionRecord}

// ErrFile is wrapped by errors about malformed headers and frames.
var ErrFile = errors.New("malformed audit log file")

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

func (b *batch) add(leaf []byte) {
	b.payload = binary.BigEndian.AppendUint32(b.payload, uint32(len(leaf)))
	b.payload = append(b.payload, leaf...)
	b.hashes = append(b.hashes, LeafHash(leaf))
}

func frameOf(first int64, payload []byte) []byte {
	b := append(make([]byte, 0, frameHeader+len(payload)), frameMagic...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.BigEndian.AppendUint64(b, uint64(first))
	b = binary.BigEndian.AppendUint32(b, frameCRC(b[4:16], payload))
	return append(b, payload...)
}

func frameCRC(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli()), castagnoli(), payload)
}

// parseFrame parses the frame at the start of b. It returns the index of the first leaf, the leaves, which
// alias b, and the frame's length. Errors wrap ErrFile.
func parseFrame(b []byte) (first int64, leaves [][]byte, n int, err error) {
	if len(b) < frameHeader || string(b[:4]) != frameMagic {
		return 0, nil, 0, fmt.Errorf("%w: no frame", ErrFile)
	}
	size, index := binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:])
	if size == 0 || size > maxPayload+MaxMinionRecord || int(size) > len(b)-frameHeader || index > maxSize {
		return 0, nil, 0, fmt.Errorf("%w: invalid frame size (%d bytes)", ErrFile, size)
	}
	n = frameHeader + int(size)
	payload := b[frameHeader:n]
	if binary.BigEndian.Uint32(b[16:]) != frameCRC(b[4:16], payload) {
		return 0, nil, 0, fmt.Errorf("%w: a frame has a wrong checksum", ErrFile)
	}
	for len(payload) > 0 {
		if len(payload) < 4 || int64(binary.BigEndian.Uint32(payload)) > int64(len(payload)-4) {
			return 0, nil, 0, fmt.Errorf("%w: a frame contains a truncated record", ErrFile)
		}
		end := 4 + int(binary.BigEndian.Uint32(payload))
		leaves = append(leaves, payload[4:end])
		payload = payload[end:]
	}
	return int64(index), leaves, n, nil
}

func appendHeader(b []byte, id string, t *Tree) ([]byte, error) {
	body, err := t.AppendBinary(append([]byte{byte(len(id))}, id...))
	if err != nil {
		return nil, err
	}
	b = append(b, fileMagic...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(body, castagnoli()))
	return append(b, body...), nil
}

// parseHeader parses the header at the start of b. Errors wrap ErrFile.
func parseHeader(b []byte) (id string, t *Tree, n int, err error) {
	if len(b) < 16 || string(b[:8]) != fileMagic {
		return "", nil, 0, fmt.Errorf("%w: no header", ErrFile)
	}
	size := binary.BigEndian.Uint32(b[8:])
	if size > maxHeader || int(size) > len(b)-16 || size < 1 {
		return "", nil, 0, fmt.Errorf("%w: invalid header size (%d bytes)", ErrFile, size)
	}
	body := b[16 : 16+size]
	if binary.BigEndian.Uint32(b[12:]) != crc32.Checksum(body, castagnoli()) || int(body[0]) > len(body)-1 {
		return "", nil, 0, fmt.Errorf("%w: the header has a wrong checksum", ErrFile)
	}
	id = string(body[1 : 1+body[0]])
	if err := CheckLogID(id); err != nil {
		return "", nil, 0, fmt.Errorf("%w: %w", ErrFile, err)
	}
	if t, err = ParseTree(body[1+body[0]:]); err != nil {
		return "", nil, 0, fmt.Errorf("%w: %w", ErrFile, err)
	}
	return id, t, 16 + int(size), nil
}

// DamageError describes damage to a log that a crash cannot have caused.
type DamageError struct {
	File   string // in the log's directory
	Offset int64  // in the file
	Index  int64  // of the first leaf that is lost or wrong
	What   string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d, starting at record %d: %s", e.File, e.Offset, e.Index, e.What)
}

type scanned struct {
	id   string
	tree *Tree // after the last good frame
	end  int64 // offset of that frame's end
	bad  error // why the scan stopped before the end of the file, or nil
}

// scan calls visit with the leaves of each good frame in a file of size bytes, and with the tree of the
// leaves before them. An error from visit ends the scan.
func scan(f io.ReaderAt, size int64, visit func(t *Tree, leaves [][]byte) error) (scanned, error) {
	head := make([]byte, min(size, 16+maxHeader))
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return scanned{}, err
	}
	id, tree, n, err := parseHeader(head)
	if err != nil {
		return scanned{bad: err}, nil
	}
	s := scanned{id: id, tree: tree}
	var done []Hash
	s.end, s.bad, err = frames.Scan(f, int64(n), size, func(frame []byte, _ int64) (bad, err error) {
		first, leaves, _, bad := parseFrame(frame)
		if bad == nil && first != tree.Size() {
			bad = fmt.Errorf("%w: found record %d where record %d was expected", ErrFile, first, tree.Size())
		}
		if bad == nil && visit != nil {
			err = visit(tree, leaves)
		}
		if bad != nil || err != nil {
			return bad, err
		}

		for _, leaf := range leaves {
			done = tree.Append(done[:0], LeafHash(leaf))
		}
		return nil, nil
	})
	return s, err
}

func fileName(first int64) string { return fmt.Sprintf("%020d.log", first) }
