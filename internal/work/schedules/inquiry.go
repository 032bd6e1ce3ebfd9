package schedules

import (
	"encoding/json"
	"errors"

	"dominion/internal/trust/pki"
)

// Limits on the bytes of an encoded Returned.
const (
	MaxPiece    = 128 << 10 // MaxPiece fits into a result that needs no stream.
	MaxReturned = 1 << 20
)

// Inquiry asks a peer which schedules it has. A restored overlord learns from it what its backup lacks.
type Inquiry struct {
	ID     string `json:"id,omitempty"`     // ID names a schedule that the peer should return.
	Offset int    `json:"offset,omitempty"` // Offset counts the bytes of it that have arrived.
}

// Holdings answers an Inquiry.
type Holdings struct {
	Names map[string]string `json:"names"`           // Names has the name of each schedule, by id.
	Piece []byte            `json:"piece,omitempty"` // Piece is part of a Returned. The last has under MaxPiece bytes.
}

// Returned is a schedule on its way back to the overlord.
type Returned struct {
	Signed Signed `json:"signed"`
	Lease  []byte `json:"lease"` // Lease proves that the overlord had admitted it.
}

// CutPiece returns the Piece at an offset.
func (r Returned) CutPiece(offset int) []byte {
	text, err := json.Marshal(r)
	if err != nil || offset < 0 || offset > len(text) {
		return nil
	}
	return text[offset:min(len(text), offset+MaxPiece)]
}

// ParseReturned reads the pieces of an untrusted peer, and verifies the operator's signature and the lease.
func ParseReturned(trust *pki.Trust, text []byte) (r Returned, err error) {
	if len(text) > MaxReturned || json.Unmarshal(text, &r) != nil || r.Signed.Args == nil {
		return Returned{}, errors.New("the returned data is not a valid schedule with steps")
	}

	doc, err := r.Signed.Open(trust)
	if err != nil {
		return Returned{}, err
	}
	if OpenLease(trust.Root(), doc.ID, r.Lease).From.IsZero() {
		return Returned{}, errors.New("the schedule has no lease signed by the root key")
	}
	return r, nil
}
