// Package canonical defines one encoding for messages that are signed or hashed: fields in ascending
// order, and no unknown fields.
package canonical

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/proto"
)

// ErrForm means that the bytes decode, but differ from Marshal's output.
var ErrForm = errors.New("not in canonical form")

// Marshal encodes a message. If it has unknown fields, Unmarshal refuses the result.
func Marshal(m proto.Message) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

// Unmarshal accepts exactly what Marshal writes. The error is ErrForm or a protobuf error.
func Unmarshal(b []byte, m proto.Message) error {
	// Dropping unknown fields makes the comparison below fail.
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, m); err != nil {
		return err
	}
	again, err := Marshal(m)
	if err != nil {
		return err
	}
	if !bytes.Equal(again, b) {
		return ErrForm
	}
	return nil
}
