package audit

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"strings"
)

// Actions of records about orders.
const (
	ActionLate   = "results.late" // a result arrived after the overlord gave up on its machine
	ActionRedact = "audit.redact" // a note or a result's record was removed; the subject is the record's index
)

// A Note describes an order. It is stored beside the order's record, which holds only its digest, so
// removing it does not change the log. It consists of 16 random bytes, the line, a newline and the
// comment. A removed note has 8 bytes: the big-endian index of the record of its removal.
type Note []byte

const noteSalt = 16

// NewNote builds a note. Neither text may contain a newline.
func NewNote(line, comment string) Note {
	n := make(Note, noteSalt, noteSalt+len(line)+1+len(comment))
	rand.Read(n) // never fails (crypto/rand since Go 1.24)
	return append(append(append(n, line...), '\n'), comment...)
}

// RedactedNote returns the placeholder for a note that the record at index removed.
func RedactedNote(index int64) Note { return binary.BigEndian.AppendUint64(nil, uint64(index)) }

// Redacted returns the index of the record that removed the note, if one did.
func (n Note) Redacted() (index int64, ok bool) {
	if len(n) != 8 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(n)), true
}

// RedactedRecord returns the index and the hash of the record whose content r says was removed. The record that
// removes only a note has no hash, and so excuses no missing content.
func RedactedRecord(r *Record) (index int64, hash Hash, ok bool) {
	if r.GetAction() != ActionRedact || len(r.GetDigest()) != len(hash) {
		return 0, hash, false
	}
	index, err := strconv.ParseInt(r.GetSubject(), 10, 64)
	return index, Hash(r.GetDigest()), err == nil
}

// Text returns the line and the comment. Both are empty if there is no note.
func (n Note) Text() (line, comment string) {
	line, comment, _ = strings.Cut(strings.ToValidUTF8(string(n[min(len(n), noteSalt):]), "?"), "\n")
	return line, comment
}

// Digest returns Record.digest of an order: SHA-256 over "dominion-note-v1" and the note.
func (n Note) Digest() []byte {
	sum := sha256.Sum256(append([]byte("dominion-note-v1"), n...))
	return sum[:]
}

// note compares the note beside a record with the record's digest.
func (v *verifier) note(row Row, r *Record) error {
	if len(row.Note) == 0 && (r.GetOrder() == nil || len(r.Digest) == 0) || bytes.Equal(row.Note.Digest(), r.Digest) {
		return nil
	}
	if by, ok := row.Note.Redacted(); ok && by > row.Index {
		for later, err := range v.log.LogRows(v.ctx, by, by+1) {
			if err != nil {
				return err
			}
			if r, err := Decode(later.Leaf); err == nil && r.Action == ActionRedact && r.Subject == strconv.FormatInt(row.Index, 10) {
				return nil
			}
		}
	}
	return bad(row.Index, "record %d: the stored description of its order was changed or removed", row.Index)
}

// linePrefix begins the detail of a MinionRecord that has a readable line.
const linePrefix = "order: "

// MinionDetail joins the readable line of an order, its comment, and the detail of its result.
// They share one field because released programs refuse a record with fields that they do not know.
func MinionDetail(line, comment, detail string) string {
	if line == "" {
		return detail
	}
	return linePrefix + line + "\n" + comment + "\n" + detail
}

// SplitMinionDetail reverses MinionDetail.
func SplitMinionDetail(text string) (line, comment, detail string) {
	rest, ok := strings.CutPrefix(text, linePrefix)
	if parts := strings.SplitN(rest, "\n", 3); ok && len(parts) == 3 {
		return parts[0], parts[1], parts[2]
	}
	return "", "", text
}
