// Package stream is the protocol of terminals and tunnels: TLS 1.3 from the operator to the machine, and
// frames inside it. Overlords carry the bytes and cannot read them. docs/protocol/stream.md has the exchange.
//
// A frame is one byte for its type, three for the length of its body (big endian), and the body:
//
//	1 START   operator  columns and rows, two bytes each
//	2 READY   machine   one byte: 1 if the machine records its output
//	3 DATA    both      1 to MaxData bytes
//	4 END     both      empty: no DATA follows from this side
//	5 RESIZE  operator  as START
//	6 EXIT    machine   one byte: the exit status
//	7 LEAVE   operator  empty: the machine ends the call
//
// Version 2 adds:
//
//	8 MODES   operator  before START: the terminal's modes, as package ttymode has them
//	9 CREDIT  operator  four bytes: so much more output may come; without one before START there is no limit
//	10 CLOSED machine   empty, after END: the port takes no more input
//	11 RESET  machine   empty, in place of END: the server has reset the connection
package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// MaxData is the largest body of a frame. Encrypted, such a frame fits into batch.Size.
const MaxData = 127 << 10

const headerSize = 4

type frameType byte

const (
	frameStart frameType = iota + 1
	frameReady
	frameData
	frameEnd
	frameResize
	frameExit
	frameLeave
	frameModes
	frameCredit
	frameClosed
	frameReset
)

// maxModes is the size of a MODES frame that has every number once.
const maxModes = 2 * 256

// Errors of a stream that does not end in order.
var (
	ErrCut      = errors.New("the connection was lost")
	ErrChanged  = errors.New("the stream was modified in transit")
	ErrProtocol = errors.New("the peer violated the stream protocol")
)

// fits reports whether a frame of this type may have a body of n bytes.
func (t frameType) fits(n int) bool {
	switch t {
	case frameStart, frameResize, frameCredit:
		return n == 4
	case frameReady, frameExit:
		return n == 1
	case frameEnd, frameLeave, frameClosed, frameReset:
		return n == 0
	case frameModes:
		return n > 0 && n <= maxModes && n%2 == 0
	}
	return t == frameData && n > 0 && n <= MaxData
}

func appendFrame(b []byte, t frameType, body []byte) []byte {
	return append(appendHeader(b, t, len(body)), body...)
}

func appendHeader(b []byte, t frameType, length int) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(t)<<24|uint32(length))
}

// readFrame reads one frame into buf. Only a frame ends a stream, so the end of r is ErrCut.
func readFrame(r io.Reader, buf *[MaxData]byte) (t frameType, body []byte, err error) {
	if _, err = io.ReadFull(r, buf[:headerSize]); err == nil {
		n := int(binary.BigEndian.Uint32(buf[:]) & (1<<24 - 1))
		if t = frameType(buf[0]); !t.fits(n) {
			return 0, nil, fmt.Errorf("%w: invalid frame of type %d and length %d", ErrProtocol, t, n)
		}
		body = buf[:n]
		_, err = io.ReadFull(r, body)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = ErrCut
	}
	return t, body, err
}

func unexpected(t frameType) error {
	return fmt.Errorf("%w: an unexpected frame of type %d", ErrProtocol, t)
}

// Size is the size of a terminal, in characters. A tunnel has the zero Size.
type Size struct{ Columns, Rows uint16 }

// Setup is what the operator chooses at the start. A machine of version 1 learns only the size.
type Setup struct {
	Size
	Modes  []byte // These are the terminal's modes, as package ttymode has them. They may be nil.
	Window int    // So many bytes of output may be on their way. Zero sets no limit.
}

func (s Size) encode() []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, s.Columns), s.Rows)
}

func decodeSize(b []byte) Size {
	return Size{Columns: binary.BigEndian.Uint16(b), Rows: binary.BigEndian.Uint16(b[2:])}
}
