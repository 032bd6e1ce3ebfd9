package roster

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/sshsig"
	"dominion/target"
)

// The kinds of statements.
const (
	Order    = "order"
	Schedule = "schedule"
	Rules    = "rules"
	Right    = "right"
)

const (
	// MaxWait limits a right, and the time that a request waits.
	MaxWait = 24 * time.Hour
	// MaxEvidence counts bytes.
	MaxEvidence = 48 << 10
)

// ErrEvidence is wrapped by every error of OpenEvidence.
var ErrEvidence = errors.New("the personal signature is invalid")

// Statement is what an author and her approvers sign.
type Statement struct {
	Kind              string `json:"kind"`
	Fleet             string `json:"fleet"`
	Serial            uint64 `json:"serial"`
	Author            string `json:"author"`
	Key               string `json:"key,omitempty"`
	Body              string `json:"body,omitempty"`
	Comment           string `json:"comment,omitempty"`
	TimeoutMs         uint64 `json:"timeout_ms,omitempty"`
	Stages            string `json:"stages,omitempty"`
	DuringMaintenance bool   `json:"during_maintenance,omitempty"`
	Methods           string `json:"methods,omitempty"`
	Targets           string `json:"targets,omitempty"`
	FromMs            int64  `json:"from_ms,omitempty"`
	UntilMs           int64  `json:"until_ms,omitempty"`
}

// Encode returns the signed bytes.
func (s *Statement) Encode() []byte {
	text, _ := json.Marshal(s) // Texts and numbers always encode.
	return append(text, '\n')
}

// ID names the request for a statement.
func (s *Statement) ID() string { return Shorten(DigestOf(s.Encode())) }

// HideComment returns the value of Statement.Comment.
func HideComment(salt []byte, comment string) string {
	if comment == "" {
		return ""
	}
	return DigestOf(slices.Concat(salt, []byte(comment)))
}

// Evidence is a statement with valid signatures. Whose they are depends on the roster of the moment. It is immutable.
type Evidence struct {
	Statement
	Signed  *fleetpb.Evidence
	Encoded []byte
	Right   *Evidence // It may be nil.

	author    sshsig.Key
	approvers []sshsig.Key
	methods   target.Pattern // Only a right has this and targets.
	targets   *target.Expr
}

// NewEvidence is OpenEvidence for a message.
func NewEvidence(signed *fleetpb.Evidence) (*Evidence, error) {
	encoded, _ := proto.Marshal(signed) // Bytes always encode.
	return OpenEvidence(encoded)
}

// OpenEvidence decodes evidence, and verifies each signature.
func OpenEvidence(encoded []byte) (*Evidence, error) {
	e, err := openStatement(encoded)
	if err == nil && len(e.Signed.Right) > 0 {
		e.Right, err = openStatement(e.Signed.Right)
		if err == nil && (e.Kind != Order || e.Right.Kind != Right || len(e.Right.Signed.Right) > 0) {
			err = errors.New("a temporary right can be attached only to an order")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrEvidence, err)
	}
	return e, nil
}

func openStatement(encoded []byte) (e *Evidence, err error) {
	m := new(fleetpb.Evidence)
	e = &Evidence{Signed: m, Encoded: encoded}
	if len(encoded) > MaxEvidence || proto.Unmarshal(encoded, m) != nil || len(m.Approvals) > policy.MaxApprovals ||
		json.Unmarshal(m.Statement, &e.Statement) != nil || !bytes.Equal(e.Encode(), m.Statement) {
		return nil, errors.New("the data is damaged or too large")
	}
	statement := sshsig.NewMessage(m.Statement)
	if e.author, err = statement.Verify(m.Signature, AuthorSpace); err != nil {
		return nil, err
	}
	for _, approval := range m.Approvals {
		key, err := statement.Verify(approval, ApproverSpace)
		if err != nil {
			return nil, err
		}
		e.approvers = append(e.approvers, key)
	}
	if e.Kind != Right {
		return e, nil
	}
	if e.FromMs <= 0 || e.UntilMs <= e.FromMs || e.UntilMs-e.FromMs > MaxWait.Milliseconds() {
		return nil, errors.New("a temporary right can last at most 24 hours")
	}
	if e.methods, err = target.Glob(e.Methods); err == nil {
		e.targets, err = parseMachines(e.Targets)
	}
	return e, err
}

// WithApproval returns the evidence with one more approval.
func (e *Evidence) WithApproval(approval []byte) (*Evidence, error) {
	signed := proto.CloneOf(e.Signed)
	signed.Approvals = append(signed.Approvals, approval)
	return NewEvidence(signed)
}

// Claim is the evidence that came with some work, or the reason why it has none.
type Claim struct {
	*Evidence // It is nil if it is missing or invalid.
	Invalid   error
}

// Bind opens the evidence for the bytes that a verified certificate has signed.
func Bind(encoded []byte, kind string, body []byte, signer *x509.Certificate) Claim {
	if len(encoded) == 0 || signer == nil {
		return Claim{}
	}
	e, err := OpenEvidence(encoded)
	switch id, _ := pki.IdentityOf(signer); { // Without a name it is nobody's.
	case err != nil:
		return Claim{Invalid: err}
	case e.Kind != kind || e.Body != DigestOf(body):
		return Claim{Invalid: fmt.Errorf("%w: it was made for different content", ErrEvidence)}
	case e.Author != id.Name || e.Key != pki.FingerprintOf(signer):
		return Claim{Invalid: fmt.Errorf("%w: it was made for a different certificate", ErrEvidence)}
	}
	return Claim{Evidence: e}
}

// Keep returns the bytes for Restore, which are nil without evidence.
func (c Claim) Keep() []byte {
	if c.Evidence == nil {
		return nil
	}
	return c.Encoded
}

// Restore reverses Keep. It binds nothing, so the bytes must come from a place that no stranger can change.
func Restore(kept []byte) Claim {
	e, _ := OpenEvidence(kept) // Without evidence a roster refuses.
	return Claim{Evidence: e}
}

// AssumeSigned returns a claim with which Judge answers as if a person had signed. It is zero for an outsider. It has
// no bytes, so no other program accepts it.
func AssumeSigned(r *Roster, kind, author string) Claim {
	keys := r.KeysOf(author)
	if len(keys) == 0 {
		return Claim{}
	}
	e := Unsigned(kind, author)
	e.Fleet, e.Serial, e.author = r.Fleet, r.Serial, keys[0]
	return Claim{Evidence: e}
}

// KeyOfAuthor returns the ssh key that has signed a statement.
func KeyOfAuthor(e *Evidence) sshsig.Key { return e.author }

// Until returns the end of a right.
func (e *Evidence) Until() time.Time { return time.UnixMilli(e.UntilMs) }

// covers reports whether a right, which may be nil, is for a method at a time.
func (e *Evidence) covers(method string, at time.Time) bool {
	return e != nil && e.methods.Match(method) && at.Before(e.Until()) && at.Add(call.Tolerance).UnixMilli() >= e.FromMs
}

// CheckAuthor returns nil if a person of the roster has signed. The error has the code Denied.
func (r *Roster) CheckAuthor(c Claim) error {
	switch {
	case c.Invalid != nil:
		return call.Errorf(call.Denied, "%v", c.Invalid)
	case c.Evidence == nil:
		return call.Errorf(call.Denied, "the roster requires the personal signature of one of its people, but none "+
			"was sent; see: dominion roster --help")
	case c.Fleet != r.Fleet:
		return call.Errorf(call.Denied, "the personal signature is for another roster; see: dominion roster status")
	case c.Serial > r.Serial:
		return call.Errorf(call.Denied, "the signer has version %d of the roster, but only version %d has arrived "+
			"here; see: dominion roster status", c.Serial, r.Serial)
	case c.Author == "" || r.owners[c.author] != c.Author:
		return call.Errorf(call.Denied, "the key that %.70s signed with is not in the roster", c.Author)
	}
	return nil
}

// ListApprovals returns the approvals that count, by person.
func (r *Roster) ListApprovals(e *Evidence) map[string][]byte {
	by := make(map[string][]byte)
	for i, key := range e.approvers {
		if name := r.owners[key]; name != "" && name != e.Author {
			by[name] = e.Signed.Approvals[i]
		}
	}
	return by
}
