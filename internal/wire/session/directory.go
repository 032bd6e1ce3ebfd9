package session

// MethodDirectory asks a sub-overlord for the labels, groups and maintenances that it gives the machines below it.
// The arguments are DirectoryArgs, and the answer is a DirectoryResult.
const MethodDirectory = "session.directory"

// MethodReview asks the parent to fetch an overlord's records, and to judge its open jobs by them. The arguments are
// ReviewArgs, and the answer is empty.
const MethodReview = "session.review"

// ReviewArgs names the overlord whose labels or groups have changed.
type ReviewArgs struct {
	Path string `json:"path,omitempty"` // Path leads from the sender to it, and is empty for the sender itself.
}

// DirectoryArgs asks the overlord at the end of a path for a page of its records.
type DirectoryArgs struct {
	Path  []string `json:"path,omitempty"`  // Path has at most call.MaxHops names. Each overlord removes the first.
	Known string   `json:"known,omitempty"` // Known is the version that the caller has, if any.
	After string   `json:"after,omitempty"` // After is the value of Last on the previous page.
}

// DirectoryResult is a page of all records, or of those that have changed since DirectoryArgs.Known.
type DirectoryResult struct {
	// Version identifies the records. It is never used twice, and has at most 64 bytes.
	Version  string `json:"version"`
	IsChange bool   `json:"change,omitempty"` // IsChange reports whether the other records stay as they are.
	// Key is the fingerprint of the sub-overlord. One that was rebuilt has a new key.
	Key string `json:"key,omitempty"`

	Records []SharedRecord `json:"records,omitempty"`
	Gone    string         `json:"gone,omitempty"` // Gone is folded, and has the machines whose records are deleted.
	// Catalogue is on the first page, unless it stays as it is.
	Catalogue *GroupCatalogue `json:"catalogue,omitempty"`
	// Last is the greatest name of the page. It is empty on the last page.
	Last string `json:"last,omitempty"`
}

// SharedRecord is the record of several machines.
type SharedRecord struct {
	Machines string `json:"machines"` // Machines is folded.
	MachineRecord
}

// MachineRecord is what one overlord says of a machine at any level below it. A value that is shared never changes.
type MachineRecord struct {
	Labels      map[string]string `json:"labels,omitempty"`
	Groups      []string          `json:"groups,omitempty"`      // Groups has the static ones, sorted.
	Maintenance []MapMaintenance  `json:"maintenance,omitempty"` // Maintenance includes planned periods.
	// SinceMs is when an ephemeral machine enrolled, which tells it from a successor.
	SinceMs int64 `json:"since_ms,omitempty"`
}

// GroupCatalogue says which groups an overlord has.
type GroupCatalogue struct {
	Groups  map[string]GroupDefinition `json:"groups,omitempty"`
	Sources []string                   `json:"sources,omitempty"` // Sources names its programs that list groups.
}

// GroupDefinition is empty for a static group.
type GroupDefinition struct {
	Target string `json:"target,omitempty"`
	Where  string `json:"where,omitempty"`
}

// MethodMoves asks the top overlord which of a sub-overlord's machines are enrolled at another overlord too. The
// arguments are MovesArgs, and the answer is a MovesResult.
const MethodMoves = "session.moves"

// MaxMoves limits the machines of one MovesArgs.
const MaxMoves = 1000

// MovesArgs names machines of one overlord.
type MovesArgs struct {
	Path string            `json:"path,omitempty"` // Path leads from the sender to it, and is empty for the sender itself.
	Keys map[string]string `json:"keys"`           // Keys has their fingerprints by name.
}

// MovesResult has, by name, those of the machines whose name and key another overlord claims.
type MovesResult struct {
	Moves map[string]Move `json:"moves,omitempty"`
}

// Move is the other place of a machine.
type Move struct {
	Overlord string `json:"overlord"`
	IsBelow  bool   `json:"below,omitempty"` // IsBelow reports whether that overlord is below the one that asks.
	// Sites has the sub-overlords above the one that asks whose labels, groups or maintenances the machine loses.
	Sites []string `json:"sites,omitempty"`
}
