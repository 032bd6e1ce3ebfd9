// Package schedules defines the signed schedule that machines run by themselves: its times, its lease, and the messages
// that carry it. docs/protocol/steps.md has the formats.
package schedules

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/work/steps"
	"dominion/module"
	"dominion/target"
)

// Limits of schedules.
const (
	Max     = 100       // An overlord keeps so many.
	MaxBody = 128 << 10 // It counts bytes, nearly all of which are the target's.
	MaxArgs = 256 << 10 // It counts the bytes of the steps, with their files.
)

const documentPrefix = "dominion-schedule-v1"

// Document is what an operator signs. Like an order it has only the digest of its arguments, so the log can keep it.
type Document struct {
	Overlord string `json:"overlord"`
	Name     string `json:"name"`
	Serial   uint64 `json:"serial"` // It grows with each version of the name.
	// Target and Exclude have no groups, so that a machine can match itself.
	Target  string `json:"target"`
	Exclude string `json:"exclude,omitempty"`
	// Typed is zero unless Target lists the machines that groups or a condition had when it was signed.
	Typed Typed `json:"typed,omitzero"`
	Times
	// Offsets has the signer's rules for Zone. Without them, each reader uses its own.
	Offsets    []Offset `json:"offsets,omitempty"`
	ArgsDigest []byte   `json:"args_digest"`
}

// Signed is a document with its signature and its steps.
type Signed struct {
	Body      []byte `json:"body"`      // It is a Document in JSON.
	Signature []byte `json:"signature"` // It is ECDSA in ASN.1.
	Cert      []byte `json:"cert"`      // It is in DER.
	Salt      []byte `json:"salt,omitempty"`
	Args      []byte `json:"args,omitempty"`     // These are the arguments of steps.Method.
	Evidence  []byte `json:"evidence,omitempty"` // It is for machines with a roster.
}

func (s Signed) sum() []byte {
	sum := sha256.Sum256(append([]byte(documentPrefix), s.Body...))
	return sum[:]
}

// WithoutSteps returns the part that holds no secret.
func (s Signed) WithoutSteps() Signed {
	return Signed{Body: s.Body, Signature: s.Signature, Cert: s.Cert, Evidence: s.Evidence}
}

// Sign signs a document for some steps, with this computer's rules for its zone.
func Sign(d Document, salt, args []byte, key crypto.Signer, cert []byte) (s Signed, err error) {
	if err := input.CheckStrings(d); err != nil {
		return s, call.Errorf(call.Invalid, "%v", err)
	}
	if d.Zone != "" {
		if d.Offsets, err = d.ListOffsets(); err != nil {
			return s, err
		}
	}

	digest := call.Digest(salt, args)
	d.ArgsDigest, s = digest[:], Signed{Cert: cert, Salt: salt, Args: args}
	if s.Body, err = json.Marshal(d); err == nil {
		s.Signature, err = crypto.SignMessage(key, rand.Reader, append([]byte(documentPrefix), s.Body...), crypto.SHA256)
	}
	return s, err
}

// Opened is a valid document whose signature holds.
type Opened struct {
	Document
	*Calendar
	ID     string // It is a digest of the document and its certificate, in hex.
	Signer pki.Verified
	Claim  roster.Claim

	target *target.Expr
}

// Open verifies a document, and its steps if it has them. The lease stands in for the certificate's dates. The caller
// checks it, and the revocations.
func (s Signed) Open(trust *pki.Trust) (o *Opened, err error) {
	if err := s.checkSize(); err != nil {
		return nil, err
	}
	id := sha256.Sum256(slices.Concat(s.sum(), s.Cert))
	o = &Opened{ID: hex.EncodeToString(id[:])}
	if o.Signer, err = trust.VerifyRaw([][]byte{s.Cert}, time.Time{}); err != nil {
		return nil, fmt.Errorf("verify the signer of the schedule: %w", err)
	}
	key, ok := o.Signer.Leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok || o.Signer.Identity.Role != pki.Operator || !ecdsa.VerifyASN1(key, s.sum(), s.Signature) {
		return nil, errors.New("the schedule does not have a valid operator signature")
	}
	if err := json.Unmarshal(s.Body, &o.Document); err != nil {
		return nil, fmt.Errorf("read the schedule: %w", err)
	}
	digest := call.Digest(s.Salt, s.Args)
	if len(o.ArgsDigest) != len(digest) || s.Args != nil &&
		(len(s.Salt) != call.SaltSize || [32]byte(o.ArgsDigest) != digest) {
		return nil, errors.New("the steps do not match the schedule's signature")
	}
	if err := o.compileTimesAndTarget(); err != nil {
		return nil, err
	}
	o.Claim = roster.Bind(s.Evidence, roster.Schedule, s.Body, o.Signer.Leaf)
	return o, CheckName(o.Name)
}

// OpenDraft reads a document that signer has yet to sign. The result has no ID, and must not be stored or sent.
func (s Signed) OpenDraft(signer pki.Verified) (*Opened, error) {
	if err := s.checkSize(); err != nil {
		return nil, err
	}
	o := &Opened{Signer: signer}
	if err := json.Unmarshal(s.Body, &o.Document); err != nil {
		return nil, fmt.Errorf("read the schedule: %w", err)
	}
	if err := o.compileTimesAndTarget(); err != nil {
		return nil, err
	}
	return o, CheckName(o.Name)
}

func (s Signed) checkSize() error {
	if len(s.Body) > MaxBody || len(s.Args) > MaxArgs || len(s.Evidence) > roster.MaxEvidence {
		return fmt.Errorf("the schedule is too large; the limits are %d KiB of machine names and %d KiB of steps",
			MaxBody>>10, MaxArgs>>10)
	}
	return nil
}

func (o *Opened) compileTimesAndTarget() (err error) {
	if o.Calendar, err = o.compileWith(o.Offsets); err != nil {
		return err
	}
	if o.target, err = o.parseTarget(); err != nil {
		return err
	}
	if o.target.UsesGroups() {
		return errors.New("the target of a schedule must not contain groups")
	}
	return nil
}

func (d *Document) parseTarget() (*target.Expr, error) {
	e, err := target.Parse(d.Target)
	if err != nil || d.Exclude == "" {
		return e, err
	}
	excluded, err := target.Parse(d.Exclude)
	return e.Without(excluded), err
}

var nameShape = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,39}$`)

// CheckName refuses what cannot name a schedule.
func CheckName(name string) error {
	if !nameShape().MatchString(name) {
		return fmt.Errorf("%.60q is not a valid schedule name; use at most 40 lower-case letters, digits and . _ -",
			name)
	}
	return nil
}

// CheckSteps refuses steps that machines cannot run by themselves.
func (d *Document) CheckSteps(p *steps.Plan) error {
	switch {
	case p.HasOwnFiles():
		return call.Errorf(call.Invalid, "a schedule cannot have template or per_machine, because machines that "+
			"join later would have no files; use dominion copy or dominion steps")
	case len(p.Remotes()) > 0:
		return call.Errorf(call.Invalid, "a schedule can contain at most %d KiB of scripts and copies; "+
			"put larger files on the machines with dominion copy", steps.MaxInline>>10)
	case p.DryRun && !slices.ContainsFunc(p.Methods(), p.HasDryRun):
		return call.Errorf(call.Invalid, "no step has a dry run, so the schedule would do nothing; "+
			"without --drift or --dry-run, its steps really run")
	case len(p.Encode()) > MaxArgs:
		return call.Errorf(call.Invalid, "the schedule's steps are too large; the limit is %d KiB", MaxArgs>>10)
	case p.Effect == module.Destroy && !p.DryRun && d.Spread == 0:
		return call.Errorf(call.Invalid, "a schedule has no stages, so a destructive method needs --spread")
	}
	return p.Check()
}

// Operator returns the signer's name.
func (o *Opened) Operator() string { return o.Signer.Identity.Name }

// DescribeTarget returns the target with its exclusion.
func (o *Opened) DescribeTarget() string { return o.target.String() }

// Among returns those of the sorted machines that the schedule is for.
func (o *Opened) Among(machines []string) []string {
	found, _ := o.target.Resolve(target.Env{Known: machines}) // Only a group could be missing.
	return found.Names
}

// Names reports whether the schedule is for a machine.
func (o *Opened) Names(machine string) bool { return o.target.Matches(machine) }

// DelayOf returns how long after each slot a machine starts. It stays the same in a new version of the schedule.
func (o *Opened) DelayOf(machine string) time.Duration {
	sum := sha256.Sum256([]byte(o.Name + " " + machine))
	return time.Duration(binary.BigEndian.Uint64(sum[:]) % uint64(max(o.Spread, 1)))
}

// JobOf returns the job of a slot, which is the same on every machine. It is a UUID of version 8.
func (o *Opened) JobOf(slot time.Time) call.JobID {
	id, sum := call.NewJobID(slot), sha256.Sum256(fmt.Appendf(nil, "%s %d", o.ID, slot.UnixMilli()))
	copy(id[6:], sum[:])
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80
	return id
}

// IsRun reports whether JobOf may have made an id.
func IsRun(id call.JobID) bool { return id[6]>>4 == 8 }

// OrderOf returns the order that a slot stands for. It lacks its machines, and nobody signs it.
func (o *Opened) OrderOf(slot time.Time) *call.Order {
	return &call.Order{
		Job: o.JobOf(slot), Method: steps.Method, ArgsDigest: [32]byte(o.ArgsDigest),
		IssuedAt: slot, NotBefore: slot, Expiry: slot.Add(o.Spread + call.Tolerance),
	}
}
