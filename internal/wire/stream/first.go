package stream

import (
	"encoding/base64"
	"fmt"
	"io"
)

// FirstHeader has the first bytes of a stream in the request for it, so that they need not wait for the answer. Such a
// request may overtake its order. The answer has the header with the value "1" if the overlord has taken the bytes.
const FirstHeader = "Dominion-First"

// MaxFirst limits these bytes. A ClientHello of TLS has about 1,500.
const MaxFirst = 4 << 10

// EncodeFirst returns the value of FirstHeader in a request.
func EncodeFirst(first []byte) string { return base64.StdEncoding.EncodeToString(first) }

// DecodeFirst reads the value of FirstHeader in a request. The error wraps ErrProtocol.
func DecodeFirst(value string) ([]byte, error) {
	if len(value) <= base64.StdEncoding.EncodedLen(MaxFirst) {
		first, err := base64.StdEncoding.DecodeString(value)
		if err == nil && len(first) <= MaxFirst && EncodeFirst(first) == value {
			return first, nil
		}
	}
	return nil, fmt.Errorf("%w: %s must be at most %d bytes, encoded in base64", ErrProtocol, FirstHeader, MaxFirst)
}

// Prepend returns a carrier from which first is read before the bytes of rw.
func Prepend(first []byte, rw io.ReadWriteCloser) io.ReadWriteCloser {
	if len(first) == 0 {
		return rw
	}
	return &prepended{ReadWriteCloser: rw, first: first}
}

type prepended struct {
	io.ReadWriteCloser
	first []byte
}

func (p *prepended) Read(b []byte) (int, error) {
	if len(p.first) == 0 {
		return p.ReadWriteCloser.Read(b)
	}
	n := copy(b, p.first)
	p.first = p.first[n:]
	return n, nil
}
