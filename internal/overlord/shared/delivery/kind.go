// Package delivery brings state to machines and sub-overlords, and repeats it until each session has confirmed it.
//
// A part describes its state as a Kind, makes a Sender with New, and passes its core.Part through Sender.AddTo. At a
// sub-overlord the same part receives the state in Part.FromParent; its version changes, and so the state travels on.
// internal/overlord/DESIGN.md has the guarantees.
package delivery

import (
	"context"
	"crypto/sha256"
	"encoding/json"

	"dominion/internal/wire/session"
)

// Kind describes one kind of state. The first four fields are required. A Sender never calls two functions of a Kind
// or of its messages at once.
type Kind struct {
	Method  string // Method is the session method, which must be safe to repeat.
	Subject string // Subject is one word that names the state in dominion status.

	// Version returns a comparable value that changes whenever the state may have changed, or nil while nothing is to
	// be sent. It is called every second, so it answers from memory.
	Version func() any
	// Prepare is called once for each version. After an error nothing is sent, and it is called again.
	Prepare func(context.Context) (Compose, error)
	// PrepareInHold replaces Prepare during the hold after a restore. Without it, nothing is sent then.
	PrepareInHold func(context.Context) (Compose, error)

	OnlySubs bool // OnlySubs leaves out the machines.

	// LogFailure replaces the log line about the first of a session's series of failures.
	LogFailure func(machine string, err error)
}

// Compose returns the state for one session. Sessions may share a Message. With nil the session gets nothing for this
// version and has not confirmed it, and Await does not wait for it.
type Compose func(*session.Session) *Message

// Message is the whole state for a session, never a difference.
type Message struct {
	Digest [sha256.Size]byte // Digest identifies the state. A session that has confirmed it gets no call.
	Encode func() []byte     // Encode returns the arguments of the next call.

	// Receive reads the answer to a successful call. Without it, every such answer means Confirmed.
	Receive func(answer []byte) (Outcome, error)
	// OnConfirmed is optional. It is also called if the session had confirmed the same state before. It speaks for
	// the name: while that is cloned, it waits until all of its machines are connected and have confirmed.
	OnConfirmed func()
}

// Outcome is the meaning of an answer.
type Outcome int

// The outcomes.
const (
	Confirmed  Outcome = iota // The peer has the state.
	Incomplete                // The peer needs another call of the same Message.
	Recheck                   // The peer has the state, and gets it again in a minute because its answer may change.
)

// NewMessage encodes a state as JSON, once.
func NewMessage(state any) *Message {
	args, err := json.Marshal(state)
	if err != nil {
		panic(err) // The type of the state is a bug.
	}
	return &Message{Digest: sha256.Sum256(args), Encode: func() []byte { return args }}
}
