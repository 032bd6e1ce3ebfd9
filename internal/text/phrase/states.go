package phrase

import (
	"cmp"
	"slices"
	"strings"

	"dominion/call"
)

// Wording chooses the words for the states of machines and jobs. Its methods take the released words.
type Wording bool

const (
	// ForScripts keeps the released words, which are in JSON, in the store and on the wire.
	ForScripts Wording = false
	// ForPeople has one word for each state. It is for terminals, standard error and the console.
	ForPeople Wording = true
)

var stateWords = map[string]string{
	"connected": "online", "alive": "online", "lost": "offline", "away": "offline",
	"AWAY": "OFFLINE", "UNREACHABLE": "UNKNOWN",
	"silent": "not responding",
	"open":   "running", "awaited": "pending", "incomplete": "failed", "answered": "ok",
	"unreachable": "no response", // A count of results does not tell which of their machines were offline.
}

// State returns the word for the state of a job, for a status of results, or for a heading of dominion status.
func (w Wording) State(word string) string {
	if w == ForScripts {
		return word
	}
	return cmp.Or(stateWords[word], word)
}

// MachineState returns the word for the state of a machine. That of one behind a silent site is unknown.
func (w Wording) MachineState(word string) string {
	if w == ForPeople && word == "unreachable" {
		return "unknown"
	}
	return w.State(word)
}

// Event returns the name and the text of an event.
func (w Wording) Event(name, text string) (string, string) {
	if w == ForScripts || name != "away" {
		return name, text
	}
	return w.State(name), strings.Replace(text, awaySince, offlineSince, 1)
}

// Result returns the status and the reason of a result. Only a machine that is known to be offline gets other words.
func (w Wording) Result(status call.Status, code call.Code, detail string) (word, reason string) {
	if w == ForScripts || !IsOffline(code, detail) {
		return status.String(), Reason(code, detail)
	}
	if rest, hasTime := strings.CutPrefix(detail, awaySince); hasTime {
		return "offline", offlineSince + rest
	}
	return "offline", "offline: " + detail
}

const (
	awaySince    = "away since "
	offlineSince = "offline since "
)

// offlineDetails begin the details that a machine's own overlord gives. Released overlords write them too.
var offlineDetails = []string{
	awaySince, "not connected since ", "it did not connect before ", "its connection just ended",
	"the connection ended: ", "its certificate expired ",
}

// IsOffline reports whether a result says that its machine was offline. A machine behind a silent site has the same
// code, so the detail decides.
func IsOffline(code call.Code, detail string) bool {
	begins := func(start string) bool { return strings.HasPrefix(detail, start) }
	return code == call.NoSession && slices.ContainsFunc(offlineDetails, begins)
}
