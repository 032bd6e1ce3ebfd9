// Package wire has the messages of provision/1 for both sides, the overlord and provisiond.
// docs/protocol/provision.md describes the exchange.
package wire

import "encoding/base64"

// Path is the URL prefix of provision/1 on the overlord's port.
const Path = "/provision/v1/"

// HeaderNode is the HTTP header that carries the overlord's name for a node.
const HeaderNode = "Dominion-Node"

// Request is the body of every request of provision/1. Each kind uses some of the fields.
type Request struct {
	HWAddr []string `json:"hwaddr"` // of the node's interfaces, the one it booted from first
	State  string   `json:"state,omitempty"`
	Args   []string `json:"args,omitempty"` // the words after the state; nothing reads them
	Nonce  string   `json:"nonce,omitempty"`

	Digest string `json:"digest,omitempty"`  // of the script that ran, as its header said
	Exit   int    `json:"exit,omitempty"`    // 0 to 255
	TookMS int64  `json:"took_ms,omitempty"` // how long it ran
	Detail string `json:"detail,omitempty"`  // text for people

	Outcome string `json:"outcome,omitempty"` // of POST report
}

// The outcomes of a boot.
const (
	Finished  = "finished"  // the script has done its work
	Installed = "installed" // it has also put a system on the disk, from which the node boots from now on
	Failed    = "failed"
)

// IsOutcome reports whether s is an outcome.
func IsOutcome(s string) bool { return s == Finished || s == Installed || s == Failed }

// Joining is the answer to POST join.
type Joining struct {
	Token     string   `json:"token"` // enrols the minion of the node, once
	Pin       string   `json:"pin"`   // of the fleet's root
	Overlords []string `json:"overlords"`
	Name      string   `json:"name"` // the name that the minion must enrol with
	// Roster is the digest of the roster that the minion must obey. It is empty in a fleet without one.
	Roster string `json:"roster,omitempty"`
}

// NonceScheme begins the Authorization header of a file request in init.
const NonceScheme = "Dominion-Nonce "

// Authorization returns the header for file requests in init.
func Authorization(hwaddr, nonce string) string {
	return NonceScheme + base64.StdEncoding.EncodeToString([]byte(hwaddr+"\x00"+nonce))
}

// Refusal is the body of the answer to a refused request.
type Refusal struct {
	Status int    `json:"-"`      // of HTTP
	Code   string `json:"code"`   // invalid, denied, not_found, conflict, busy, unavailable, internal
	Detail string `json:"detail"` // text for people
}
