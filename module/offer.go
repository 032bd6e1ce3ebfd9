package module

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"dominion/internal/text/plainjson"
)

// Limits of an Offer.
const (
	MaxOffer    = 256 << 10 // bytes of JSON
	MaxDisabled = 64        // modules listed as disabled
	MaxReason   = 300       // bytes of Disabled.Reason
	maxOffered  = 2048      // methods, including those in Below
)

// Offer lists a machine's methods beyond the built-in ones: its site methods, and why some modules are
// disabled. A sub-overlord's agent also lists the methods of the machines below it. Equal offers encode to
// equal bytes.
type Offer struct {
	Methods  []Schema   `json:"methods,omitempty"` // sorted by name
	Disabled []Disabled `json:"disabled,omitempty"`
	Below    []Below    `json:"below,omitempty"`
}

// Disabled is a module that cannot be called on a machine.
type Disabled struct {
	Name   string `json:"name"`   // of its file
	Reason string `json:"reason"` // at most MaxReason bytes
}

// Below is a method offered below a sub-overlord, with the number of machines that have it.
type Below struct {
	Schema   Schema `json:"schema"`
	Machines int    `json:"machines"`
}

// Encode returns the offer as JSON, or nil if it is empty.
func (o Offer) Encode() ([]byte, error) {
	if len(o.Methods)+len(o.Disabled)+len(o.Below) == 0 {
		return nil, nil
	}
	b, err := plainjson.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode the list of methods: %w", err)
	}
	if len(b) > MaxOffer {
		return nil, fmt.Errorf("the list of methods is too large: %d bytes (the limit is %d)", len(b), MaxOffer)
	}
	return b, nil
}

// ParseOffer parses a machine's offer of at most MaxOffer bytes. Empty input is an empty offer. It ignores
// unknown keys. Every error wraps ErrSchema.
func ParseOffer(b []byte) (Offer, error) {
	var o Offer
	if len(b) == 0 {
		return o, nil
	}
	if len(b) > MaxOffer {
		return o, fmt.Errorf("%w: the list of methods is too large: %d bytes (the limit is %d)",
			ErrSchema, len(b), MaxOffer)
	}
	if err := checkText(b); err != nil {
		return o, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	if err := json.NewDecoder(bytes.NewReader(b)).Decode(&o); err != nil {
		return Offer{}, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	if err := o.check(); err != nil {
		return Offer{}, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	return o, nil
}

func (o Offer) check() error {
	if n := len(o.Methods) + len(o.Below); n > maxOffered || len(o.Disabled) > MaxDisabled {
		return fmt.Errorf("too many methods (%d) or disabled modules (%d); the limits are %d and %d",
			n, len(o.Disabled), maxOffered, MaxDisabled)
	}
	for i := range o.Methods {
		if err := checkOffered(&o.Methods[i]); err != nil {
			return err
		}
	}
	for i := range o.Below {
		if err := checkOffered(&o.Below[i].Schema); err != nil {
			return err
		}
		if o.Below[i].Machines < 1 {
			return fmt.Errorf("method %s has an invalid number of machines: %d",
				quote(o.Below[i].Schema.Name), o.Below[i].Machines)
		}
	}
	for _, d := range o.Disabled {
		if d.Name == "" || len(d.Name) > 255 || len(d.Reason) > MaxReason {
			return fmt.Errorf("the disabled module %s has a name (%d bytes) or a reason (%d bytes) of invalid length",
				quote(d.Name), len(d.Name), len(d.Reason))
		}
	}
	return nil
}

// checkOffered checks a schema's name, effect and input fields.
func checkOffered(s *Schema) error {
	mod, method, ok := strings.Cut(s.Name, ".")
	if !ok || !nameShape().MatchString(mod) || !nameShape().MatchString(method) {
		return fmt.Errorf("method name %s", quote(s.Name))
	}
	switch s.Effect {
	case Read, Change, Destroy:
	default:
		return fmt.Errorf("%s has the unknown effect %s", s.Name, quote(string(s.Effect)))
	}
	_, err := newSpec(s)
	return err
}

// Graver returns the more severe of two effects.
func Graver(a, b Effect) Effect {
	for _, e := range []Effect{Destroy, Change} {
		if a == e || b == e {
			return e
		}
	}
	return Read
}

// Reserved reports whether name is the prefix of administrative actions or of the protocol's own calls. A
// site module may not have such a name, because a policy line would match both. The one exception is "rules",
// the prefix of rules.set: sites may have a module of that name already.
func Reserved(name string) bool {
	switch name {
	case "audit", "call", "cert", "cluster", "groups", "job", "map", "minion", "module", "node", "operator", "overlord", "session", "token":
		return true
	}
	return false
}
