package session

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"dominion/api/fleetpb"
)

// Limits on the memory that a CALL holds beyond the bytes that its receiver counts.
const (
	maxProof = 64      // proof nodes; the slice of an empty one takes twelve times its size in the frame
	maxExtra = 4 << 10 // unused bytes of a body that a call may keep alive
)

// decodeCall decodes the body of a CALL like proto.Unmarshal, with a sixth of the allocations: a machine
// decodes one for every order. The result aliases body unless most of body is unused. A call may wait for
// a long time, and its receiver counts only its fields, not any padding that the peer added. The error
// wraps ErrProtocol.
func decodeCall(body []byte) (*fleetpb.Call, error) {
	c := new(fleetpb.Call)
	for rest := body; len(rest) > 0; {
		num, t, n := protowire.ConsumeTag(rest)
		if num > protowire.MaxValidNumber {
			return nil, fmt.Errorf("%w: %s: field number %d", ErrProtocol, TypeCall, num)
		}
		if n < 0 {
			return nil, badCall(n)
		}
		rest = rest[n:]
		switch t {
		case protowire.BytesType:
			b, n := protowire.ConsumeBytes(rest)
			if n < 0 {
				return nil, badCall(n)
			}
			rest = rest[n:]
			if num == 9 && len(c.Proof) == maxProof {
				return nil, fmt.Errorf("%w: %s: the Merkle proof has more than %d nodes",
					ErrProtocol, TypeCall, maxProof)
			}
			if !callBytes(c, num, b[:len(b):len(b)]) {
				return nil, fmt.Errorf("%w: %s: the method name is not valid UTF-8", ErrProtocol, TypeCall)
			}
		case protowire.VarintType:
			v, n := protowire.ConsumeVarint(rest)
			if n < 0 {
				return nil, badCall(n)
			}
			rest = rest[n:]
			callNumber(c, num, v)
		default: // an unknown field
			n := protowire.ConsumeFieldValue(num, t, rest)
			if n < 0 {
				return nil, badCall(n)
			}
			rest = rest[n:]
		}
	}
	copyIfPadded(c, len(body))
	return c, nil
}

// copyIfPadded copies the fields of c if they use only the smaller part of a body of size bytes.
func copyIfPadded(c *fleetpb.Call, size int) {
	fields := []*[]byte{&c.Args, &c.Salt, &c.Order, &c.Signature, &c.OperatorCert, &c.Comment, &c.Evidence, &c.Files}
	used := 0
	for _, f := range fields {
		used += len(*f)
	}
	for _, b := range c.Proof {
		used += len(b)
	}
	if size-used <= max(used, maxExtra) {
		return
	}
	for _, f := range fields {
		*f = bytes.Clone(*f)
	}
	for i, b := range c.Proof {
		c.Proof[i] = bytes.Clone(b)
	}
}

func badCall(n int) error {
	return fmt.Errorf("%w: %s: %v", ErrProtocol, TypeCall, protowire.ParseError(n))
}

// callBytes sets a length-delimited field and reports whether the value is valid.
func callBytes(c *fleetpb.Call, num protowire.Number, b []byte) bool {
	switch num {
	case 1:
		if !utf8.Valid(b) {
			return false
		}
		c.Method = string(b)
	case 2:
		c.Args = b
	case 4:
		c.Salt = b
	case 5:
		c.Order = b
	case 6:
		c.Signature = b
	case 7:
		c.OperatorCert = b
	case 11:
		c.Comment = b
	case 12:
		c.Evidence = b
	case fieldFiles:
		c.Files = b
	case 9:
		if c.Proof == nil {
			c.Proof = make([][]byte, 0, 16) // enough for 65,536 machines
		}
		c.Proof = append(c.Proof, b)
	}
	return true
}

func callNumber(c *fleetpb.Call, num protowire.Number, v uint64) {
	switch num {
	case 3:
		c.TimeoutMs = v
	case 8:
		c.LeafIndex = v
	case 10:
		c.Stream = protowire.DecodeBool(v)
	case creditField:
		c.Credit = uint32(v)
	case 13:
		c.AcceptedUs = int64(v)
	case 14:
		c.ExtendsDeadline = protowire.DecodeBool(v)
	case 15:
		c.AgeUs = v
	case 16:
		c.GuardJudged = protowire.DecodeBool(v)
	}
}
