package session

// MethodDirectory asks a sub-overlord for the labels, groups and maintenances that it gives the machines below it.
// The arguments are DirectoryArgs, and the answer is a DirectoryResult.
const MethodDirectory = "session.directory"

// MethodReview asks the parent to fetch an overlord's records, and to judge its open jobs by them. The arguments are
// ReviewArgs, and the answer is a ReviewResult.
const MethodReview = "session.review"

// ReviewArgs names the overlord whose labels or groups have changed.
type ReviewArgs struct {
	Path string `json:"path,omitempty"` // Path leads from the sender to it, and is empty for the sender itself.
}

// ReviewResult comes when the overlords above have stopped what they now deny.
type ReviewResult struct {
	// Unconfirmed has the sites of other branches that share a machine with that overlord, and lack the change.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// LogPosition is one record of an overlord's audit log. A store that lacks it was restored or rebuilt.
type LogPosition struct {
	LogID string `json:"log_id"`
	Index int64  `json:"index"`
	Hash  string `json:"hash"` // Hash is in hex.
}

// DirectoryArgs asks the overlord at the end of a path for a page of its records.
type DirectoryArgs struct {
	Path  []string `json:"path,omitempty"`  // Path has at most call.MaxHops names. Each overlord removes the first.
	Known string   `json:"known,omitempty"` // Known is the version that the caller has, if any.
	After string   `json:"after,omitempty"` // After is the value of Last on the previous page.
	// Position is that of the records that the top has. Other overlords send none.
	Position LogPosition `json:"position,omitzero"`
}

// DirectoryResult is a page of all records, or of those that have changed since DirectoryArgs.Known.
type DirectoryResult struct {
	// Version identifies the records. It is never used twice, and has at most 64 bytes.
	Version  string `json:"version"`
	IsChange bool   `json:"change,omitempty"` // IsChange reports whether the other records stay as they are.
	// Key is the fingerprint of the sub-overlord. One that was rebuilt has a new key.
	Key string `json:"key,omitempty"`
	// Position follows all changes that the records have.
	Position LogPosition `json:"position,omitzero"`
	// Continues reports whether the sub-overlord has had DirectoryArgs.Position, so that an operator has deleted
	// whatever a whole list lacks.
	Continues bool `json:"continues,omitempty"`
	// Keys has the fingerprints of those of the page's machines that are enrolled at the sub-overlord itself.
	Keys map[string]string `json:"keys,omitempty"`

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

// Marks is what one overlord says of a machine.
type Marks struct {
	// Author is the name of that overlord. It is empty if that is the sender of a record.
	Author string `json:"author,omitempty"`

	Labels      map[string]string `json:"labels,omitempty"`
	Groups      []string          `json:"groups,omitempty"`      // Groups has the static ones, sorted.
	Maintenance []MapMaintenance  `json:"maintenance,omitempty"` // Maintenance includes planned periods.
}

// IsEmpty reports whether the author says nothing.
func (m Marks) IsEmpty() bool { return len(m.Labels)+len(m.Groups)+len(m.Maintenance) == 0 }

// MachineRecord is the record of a machine at any level below an overlord. A value that is shared never changes.
type MachineRecord struct {
	Marks
	// SinceMs is when an ephemeral machine enrolled, which tells it from a successor.
	SinceMs int64 `json:"since_ms,omitempty"`

	// Only the copy that a parent sends down has the other fields, and it has no Marks.

	// Above has the marks of the overlords above, the highest first.
	Above []Marks `json:"above,omitempty"`
	// Aside has the marks from other routes, former sites and other names. They can only exclude the machine.
	Aside []Marks `json:"aside,omitempty"`
	// IsPartial reports whether marks are withheld, because another branch has the machine's name or key.
	IsPartial bool `json:"partial,omitempty"`
}

// GroupCatalogue says which groups an overlord has.
type GroupCatalogue struct {
	Groups  map[string]GroupDefinition `json:"groups,omitempty"`
	Sources []string                   `json:"sources,omitempty"` // Sources names its programs that list groups.
	// Policies has the texts of the policies that must all allow a request. Going up, it has the stored one.
	Policies [][]byte `json:"policies,omitempty"`

	// A copy has only the following fields.

	// Above has the overlords above, the highest first.
	Above []Level `json:"above,omitempty"`
	// SharesMachines reports whether a site of another branch may also reach some of the machines.
	SharesMachines bool `json:"shares,omitempty"`
}

// Level is one of the overlords above a site.
type Level struct {
	Name string `json:"name"`
	GroupCatalogue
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
}
