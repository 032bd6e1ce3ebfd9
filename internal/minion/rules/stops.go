package rules

import (
	"bytes"
	"encoding/json"
	"slices"

	"dominion/call"
)

// maxStops limits the versions in one Stops.
const maxStops = 4096

// Stops is what an overlord on hold sends in place of its documents, which may be outdated. It can only stop rules,
// as an overlord can anyway by withholding them, so it is not signed.
type Stops struct {
	Versions []Version `json:"versions"`
	// Signers has the names of revoked operators whose certificates no revocation list can name yet.
	Signers []string `json:"signers,omitempty"`
	// OnlyRestored is the sender's name if it knows the present rules of all overlords above it. Those of their
	// documents that Versions lacks are dropped.
	OnlyRestored string `json:"only_restored,omitempty"`
}

// Version names the rules that may go on in one document and its predecessors.
type Version struct {
	Overlord string   `json:"overlord"`
	Group    string   `json:"group"`
	Serial   uint64   `json:"serial"`
	Keep     []string `json:"keep"`
}

// ParseStops decodes the arguments of session.rules. It returns nil unless they are an object.
func ParseStops(args []byte) (*Stops, error) {
	if !bytes.HasPrefix(args, []byte("{")) {
		return nil, nil
	}

	s := new(Stops)
	if err := json.Unmarshal(args, s); err != nil || s.Versions == nil || len(s.Versions) > maxStops {
		return nil, call.Errorf(call.Invalid, "the rules are no list, and no valid stops")
	}
	return s, nil
}

// Apply marks the stopped rules in a document, and reports whether any rule goes on.
func (s *Stops) Apply(d Opened) (_ Opened, goesOn bool) {
	isListed := false
	for _, v := range s.Versions {
		if v.Overlord != d.Overlord || v.Group != d.Group {
			continue
		}
		isListed = true
		for _, r := range d.ListRunning() {
			if d.Serial <= v.Serial && !slices.Contains(v.Keep, r.Name) {
				d.Signed.Stopped = append(slices.Clip(d.Signed.Stopped), r.Name)
			}
		}
	}

	isGone := !isListed && s.OnlyRestored != "" && d.Overlord != s.OnlyRestored
	return d, !isGone && !slices.Contains(s.Signers, d.Signer.Identity.Name) && len(d.ListRunning()) > 0
}

// ListRunning returns the document's rules without the stopped ones.
func (o Opened) ListRunning() []Shared {
	isStopped := func(r Shared) bool { return slices.Contains(o.Signed.Stopped, r.Name) }
	return slices.DeleteFunc(slices.Clone(o.Rules), isStopped)
}
