package roster

import (
	"encoding/json"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// The names by which the parts find each other.
const (
	MethodAdopt = "agent.adopt"
	Header      = "Dominion-Roster" // An overlord's responses have its newest serial and digest there.
	Path        = "/roster/"        // A digest follows, and the answer is the version after it.
	// Hidden stands in Header for the digest, after the serial 0, if the operator may not read the roster.
	Hidden = "hidden"
	// UnsignedSubject marks the notices about work that machines with a roster ignore.
	UnsignedSubject = "unsigned"
	// RemovedKeyCounts is part of the notice about a removed operator, which roster status repeats.
	RemovedKeyCounts = "was removed, but that person's ssh key still counts"
	// NoteUnchecked is the overlord's note to policy check. A client that asks the roster itself drops it.
	NoteUnchecked = "the roster may still deny it, or want an approval; see: dominion roster show"
)

// PathShape matches the paths below Path that need no login.
var PathShape = lazyregexp.New(`^` + Path + `sha256:[0-9a-f]{64}$`)

// The states of a request.
const (
	Waiting  = "waiting"
	Approved = "approved"
	Started  = "started"
	Rejected = "rejected"
	Ended    = "ended"
)

// AdoptIn has the arguments of MethodAdopt.
type AdoptIn struct {
	Version module.Bytes `json:"version" doc:"the signed roster" required:"true" secret:"true"`
	Digest  string       `json:"digest" doc:"the digest of the roster's text" required:"true" max:"71"`
	DryRun  bool         `json:"dry_run" doc:"only check that the roster would allow this order itself, so that it does not lock you out"`
}

// State is what is known of a machine's roster. The zero value means that it has none.
type State struct {
	Serial uint64 `json:"serial,omitempty"` // It is 0 while the machine waits for the version of Digest.
	Digest string `json:"digest,omitempty"`
	// Fleet is the beginning of the roster's id. It may be empty.
	Fleet string `json:"fleet,omitempty"`
	// Problem says why the machine refuses all orders, or could not keep a version.
	Problem string `json:"problem,omitempty"`
	// IsUnpinned says that no configuration file keeps an older program from starting.
	IsUnpinned bool `json:"unpinned,omitempty"`
	// Kept is the newest serial that a sub-overlord has for its own machines.
	Kept uint64 `json:"kept,omitempty"`

	// Only overlords set the rest.
	IsAway    bool `json:"away,omitempty"`
	IsUnknown bool `json:"unknown,omitempty"`
	IsForeign bool `json:"foreign,omitempty"` // The overlord lacks the version.
}

// Encode returns JSON, or nil for the zero value.
func (s State) Encode() []byte {
	if s == (State{}) {
		return nil
	}
	text, _ := json.Marshal(s) // Texts and numbers always encode.
	return text
}

// ParseState reads what an agent says of itself, and bounds it.
func ParseState(text []byte) (s State) {
	if len(text) > 4<<10 || len(text) > 0 && json.Unmarshal(text, &s) != nil {
		return State{IsUnknown: true}
	}
	return State{
		Serial: s.Serial, Digest: truncate.Line(s.Digest, 80), Problem: truncate.Line(s.Problem, 400),
		IsUnpinned: s.IsUnpinned, Kept: s.Kept, Fleet: truncate.Line(s.Fleet, 16),
	}
}

// Holders are the machines with one state.
type Holders struct {
	State
	Machines string `json:"machines"` // They are folded.
}
