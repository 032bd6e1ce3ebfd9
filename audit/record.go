package audit

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"dominion/api/auditpb"
	"dominion/api/canonical"
)

// Record is one leaf of the overlord's log.
type Record = auditpb.Record

// MinionRecord is one leaf of a minion's own log.
type MinionRecord = auditpb.MinionRecord

// Limits of an encoded leaf. MaxRecord is large because an order's record holds the folded names of up to
// call.MaxMachines machines.
const (
	MaxRecord       = 16 << 20 // bytes of an overlord's leaf
	MaxMinionRecord = 64 << 10 // bytes of a minion's leaf
)

// ActionDropped records that the outputs of a closed job, the subject, were removed to free space or by a redaction.
const ActionDropped = "results.dropped"

// The actions of records with Pruned: jobs were removed, or the content of records was.
const (
	ActionPrunedJobs    = "jobs.pruned"
	ActionPrunedRecords = "audit.pruned"
)

// ActionClosed records the final counts of a job, the subject. The digest is ClosedJob.Digest.
const ActionClosed = "closed"

// ActionRestored records that an overlord found its store to be an older copy. The subject is the time of the newest
// record when it opened the store, in RFC 3339 format. The gap that the next recovery explains begins then.
const ActionRestored = "restored"

// beforeAddress joins the method and the address in the detail of an order's record. The address has no field of its
// own, because older verifiers refuse a leaf with a field that they do not know.
const beforeAddress = " from "

// OrderDetail returns the detail of an order's record. address is the operator's IP address, or "".
func OrderDetail(method, address string) string {
	if address == "" {
		return method
	}
	return method + beforeAddress + address
}

// beforeLogin joins the method and the login in the detail of an order's record.
const beforeLogin = " by the login "

// AddLogin adds to a method the account from which root has ordered it. login may be empty.
func AddLogin(method, login string) string {
	if login == "" {
		return method
	}
	return method + beforeLogin + login
}

// FindLogin returns the login that AddLogin has put into an order's record, or "".
func FindLogin(r *Record) string {
	_, login, _ := strings.Cut(r.GetDetail(), beforeLogin)
	if r.GetAction() != "order" {
		return ""
	}
	return login
}

// SplitAddress undoes OrderDetail. For any other record it returns the whole detail.
func SplitAddress(r *Record) (detail, address string) {
	if r.GetOrder() == nil || r.GetAction() != "order" {
		return r.GetDetail(), ""
	}
	detail, address, _ = strings.Cut(r.GetDetail(), beforeAddress)
	return detail, address
}

// ErrRecord is wrapped by every error about a malformed leaf.
var ErrRecord = errors.New("malformed audit record")

// Encode returns the bytes of a leaf, with fields in ascending order. The error wraps ErrRecord: the
// record is too large, or has unknown fields or invalid UTF-8.
func Encode(r *Record) ([]byte, error) { return encode(r, MaxRecord) }

// Decode reads a leaf. It accepts exactly what Encode writes; every error
// wraps ErrRecord.
func Decode(b []byte) (*Record, error) {
	r := new(Record)
	if err := decode(b, r, MaxRecord); err != nil {
		return nil, err
	}
	return r, nil
}

// EncodeMinion returns the bytes of a minion's leaf, like Encode.
func EncodeMinion(r *MinionRecord) ([]byte, error) { return encode(r, MaxMinionRecord) }

// DecodeMinion reads a minion's leaf, like Decode.
func DecodeMinion(b []byte) (*MinionRecord, error) {
	r := new(MinionRecord)
	if err := decode(b, r, MaxMinionRecord); err != nil {
		return nil, err
	}
	return r, nil
}

func encode(m proto.Message, limit int) ([]byte, error) {
	if unknown(m.ProtoReflect()) {
		return nil, fmt.Errorf("%w: it contains a field that is unknown to this version", ErrRecord)
	}
	b, err := canonical.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrRecord, err)
	}
	if len(b) > limit {
		return nil, fmt.Errorf("%w: too large: %d bytes (the limit is %d)", ErrRecord, len(b), limit)
	}
	return b, nil
}

func decode(b []byte, m proto.Message, limit int) error {
	if len(b) > limit {
		return fmt.Errorf("%w: too large: %d bytes (the limit is %d)", ErrRecord, len(b), limit)
	}
	if err := canonical.Unmarshal(b, m); err != nil {
		return fmt.Errorf("%w: %v", ErrRecord, err)
	}
	return nil
}

// unknown reports whether m or a message in it has unknown fields.
func unknown(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	found := false
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Message() != nil && !f.IsList() && !f.IsMap() {
			found = found || unknown(v.Message())
		}
		return !found
	})
	return found
}
