package rules

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Everybody is the group name that stands for all machines in a document.
const Everybody = "*"

// Right is the method that the signer of rules must be allowed to call on a machine.
const Right = "metric.read"

const (
	documentPrefix = "dominion-rules-v1" // signed before the body
	maxDocument    = 32 << 10            // bytes
)

// Document has the rules that an overlord keeps for one group.
type Document struct {
	Overlord string   `json:"overlord"` // the owner; each overlord has its own serial numbers
	Group    string   `json:"group"`
	Serial   uint64   `json:"serial"`   // grows with each change, even after the overlord was restored
	Replaces uint64   `json:"replaces"` // the previous serial number
	Rules    []Shared `json:"rules"`
}

// Shared is a Rule in a document. It cannot name a plugin, so it runs nothing.
type Shared struct {
	Name     string        `json:"name"`
	When     string        `json:"when,omitempty"`
	Critical string        `json:"critical,omitempty"`
	For      time.Duration `json:"for_ns,omitempty"`
	Every    time.Duration `json:"every_ns,omitempty"`
	Text     string        `json:"text,omitempty"`
}

// Compile checks the document's rules.
func (d Document) Compile() (Set, error) {
	list := make([]Rule, len(d.Rules))
	for i, r := range d.Rules {
		if strings.HasPrefix(r.Name, OwnPrefix) || r.For < 0 {
			return Set{}, fmt.Errorf("rule %.80q: a name must not begin with %s, and a duration must not be negative", r.Name, OwnPrefix)
		}
		list[i] = Rule{
			Name: config.Text{Value: r.Name}, When: config.Text{Value: r.When}, Critical: config.Text{Value: r.Critical},
			For: config.Duration(r.For), Every: config.Duration(r.Every), Text: r.Text,
		}
		if list[i].Outside = r.Outside(); list[i].Outside != nil {
			list[i].When.Value = ""
		}
	}
	set, err := Compile(list)
	if e, ok := errors.AsType[*config.Error](err); ok {
		err = fmt.Errorf("%s: %w", e.Key, e.Err) // a document has no line numbers
	}
	return set, err
}

// Signed is a document with an operator's signature.
type Signed struct {
	Body      []byte `json:"body"`      // JSON
	Signature []byte `json:"signature"` // ECDSA, ASN.1
	Cert      []byte `json:"cert"`      // DER
	// Members gives a sub-overlord the members of the parent's group, as a target. It is not signed.
	Members string `json:"members,omitempty"`
	// Dynamic gives a sub-overlord a parent's group whose members depend on facts. It is not signed.
	Dynamic *DynamicGroup `json:"dynamic,omitempty"`
	// Evidence is for machines with a roster.
	Evidence []byte `json:"evidence,omitempty"`
	// Stopped names the rules of Body that a Stops has stopped. It is not signed.
	Stopped []string `json:"stopped,omitempty"`
}

// DynamicGroup is a group whose members each overlord finds among its own machines.
type DynamicGroup struct {
	Target string `json:"target"`
	Where  string `json:"where"`
	// Labels has the folded machines by key and value, for the labels from above that Where reads.
	Labels map[string]map[string]string `json:"labels,omitempty"`
}

// Size counts the bytes that grow with a document.
func (s Signed) Size() int { return len(s.Body) + len(s.Cert) + len(s.Evidence) }

func (s Signed) sum() []byte {
	sum := sha256.Sum256(append([]byte(documentPrefix), s.Body...))
	return sum[:]
}

// Sign signs a document with an operator's key.
func Sign(d Document, key crypto.Signer, cert []byte) (s Signed, err error) {
	s.Cert = cert
	if err := input.CheckStrings(d); err != nil {
		return s, err
	}
	if s.Body, err = json.Marshal(d); err == nil {
		s.Signature, err = crypto.SignMessage(key, rand.Reader, append([]byte(documentPrefix), s.Body...), crypto.SHA256)
	}
	return s, err
}

// Opened is a document with a verified signature.
type Opened struct {
	Document
	Signed Signed
	Signer pki.Verified
	Claim  roster.Claim
}

// Open verifies that an operator signed the document. Rules outlive the signer's certificate, so its dates
// are ignored. The caller checks revocation.
func (s Signed) Open(trust *pki.Trust) (o Opened, err error) {
	if err := checkSize(s.Body); err != nil {
		return o, err
	}
	if o.Signer, err = trust.VerifyRaw([][]byte{s.Cert}, time.Time{}); err != nil {
		return o, fmt.Errorf("the signer of the rules: %w", err)
	}
	key, ok := o.Signer.Leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok || o.Signer.Identity.Role != pki.Operator || !ecdsa.VerifyASN1(key, s.sum(), s.Signature) {
		return o, errors.New("no operator has signed the rules")
	}
	if o, err = OpenDraft(s.Body, o.Signer); err != nil {
		return o, err
	}
	o.Signed, o.Claim = s, roster.Bind(s.Evidence, roster.Rules, s.Body, o.Signer.Leaf)
	return o, nil
}

// OpenDraft reads a document that signer has yet to sign. The result must not be stored or sent.
func OpenDraft(body []byte, signer pki.Verified) (o Opened, _ error) {
	if err := checkSize(body); err != nil {
		return o, err
	}
	if err := json.Unmarshal(body, &o.Document); err != nil {
		return o, fmt.Errorf("read the rules: %w", err)
	}
	if name, err := target.GroupName(o.Group); o.Group != Everybody && (err != nil || name != o.Group) {
		return o, fmt.Errorf("%.80q is not a valid group name; a rule applies to one group, or to '*'; see: "+
			"dominion group list", o.Group)
	}
	o.Signed.Body, o.Signer = body, signer
	return o, nil
}

func checkSize(body []byte) error {
	if len(body) > maxDocument {
		return fmt.Errorf("the rules are too large: %d bytes (the limit is %d)", len(body), maxDocument)
	}
	return nil
}

// MaxReceipt limits the bytes of a Receipt that an overlord reads.
const MaxReceipt = 32 << 10

// Receipt answers session.rules.
type Receipt struct {
	// Refused has, by group, the serial of each document that the machine's own policy refuses. A sub-overlord names
	// those that all their machines below it refuse.
	Refused map[string]uint64 `json:"refused,omitempty"`
	// Unused has, by group, the serial of each document that has no machine below a sub-overlord.
	Unused map[string]uint64 `json:"unused,omitempty"`
}
