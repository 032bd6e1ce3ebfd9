package session

import "slices"

// MethodChanges gives a machine sealed notes about the overlord's latest changes, or fetches them back after a restore.
// The overlord sends ChangesArgs, and gets ChangesResult.
const MethodChanges = "session.changes"

// Limits of the notes that a machine keeps.
const (
	MaxChanges          = 200
	MaxChangesPerAction = 20   // MaxChangesPerAction keeps a script's many changes from displacing those of other kinds.
	maxChangeSize       = 1024 // maxChangeSize counts the bytes of both fields.
)

// ActionOfTokens is the action in all notes about changes that tokens have made, such as the labels of an enrolment.
// They do not count toward MaxChanges, so they displace no change of a person.
const ActionOfTokens = "by-token"

// SealedChange is the note about one audit record.
type SealedChange struct {
	Action string `json:"action"`
	Sealed []byte `json:"sealed"` // Sealed can be read and made only by the overlord.
}

// ChangesArgs has the arguments of MethodChanges.
type ChangesArgs struct {
	Keep   []SealedChange `json:"keep,omitempty"`   // Keep has the notes to add, oldest first.
	Recall bool           `json:"recall,omitempty"` // Recall asks for the fields of the result instead.
}

// ChangesResult answers ChangesArgs.
type ChangesResult struct {
	Kept  []SealedChange `json:"kept,omitempty"`
	Steps []string       `json:"steps,omitempty"` // Steps has the jobs of this overlord whose lists of steps are running.
}

// LimitChanges returns the newest notes that fit the limits, each once. Both lists begin with the oldest.
func LimitChanges(all []SealedChange) (kept []SealedChange) {
	perAction, isKept := make(map[string]int), make(map[string]bool)
	for _, c := range slices.Backward(all) {
		fitsTotal := c.Action == ActionOfTokens || len(kept)-perAction[ActionOfTokens] < MaxChanges
		hasRoom := fitsTotal && perAction[c.Action] < MaxChangesPerAction
		if !hasRoom || len(c.Action)+len(c.Sealed) > maxChangeSize || isKept[string(c.Sealed)] {
			continue
		}
		perAction[c.Action]++
		isKept[string(c.Sealed)] = true
		kept = append(kept, c)
	}

	slices.Reverse(kept)
	return kept
}
