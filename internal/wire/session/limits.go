package session

// MethodLimits gives a sub-overlord the restrictions from above. The arguments are LimitsArgs, and the answer is a
// LimitsResult.
const MethodLimits = "session.limits"

// LimitsArgs announces the version of a sub-overlord's copy, and may have a part of it.
type LimitsArgs struct {
	PolicyLimits
	// SendsCopies reports whether a copy comes, now or after a hold.
	SendsCopies bool `json:"copies,omitempty"`

	Version     string `json:"version,omitempty"`     // Version is a digest of the whole copy.
	Revocations uint64 `json:"revocations,omitempty"` // Revocations is the number of the sender's list.
	// Part belongs to a DirectoryResult without pages, which leads from the version From to Version.
	Part Part   `json:"part,omitzero"`
	From string `json:"from,omitempty"`
}

// LimitsResult says what a sub-overlord has stored and enforces. One that takes no copies leaves it empty.
type LimitsResult struct {
	TakesCopies bool   `json:"copies,omitempty"`
	Version     string `json:"version,omitempty"`
	Revocations uint64 `json:"revocations,omitempty"`
	// Unconfirmed has the sites below it that lack their present copy.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// Part is a piece of a text that may not fit into one message.
type Part struct {
	Offset int    `json:"offset"`
	Total  int    `json:"total"` // Total is the size of the whole text.
	Data   []byte `json:"data"`
}

// PartArgs asks for the Part at an offset.
type PartArgs struct {
	Offset int `json:"offset"`
	// Path leads from the sender of MethodOwnRecords to the site that asks, and is empty for the sender itself.
	Path string `json:"path,omitempty"`
}

// These methods take PartArgs. The text is a DirectoryResult without pages, or is empty.
const (
	MethodCopy       = "session.copy"       // MethodCopy lets a restored parent read a sub-overlord's copy.
	MethodOwnRecords = "session.ownrecords" // MethodOwnRecords returns what the top has last heard from a site.
)

// PolicyLimits says what the policies above a sub-overlord restrict.
type PolicyLimits struct {
	Calls   bool `json:"calls,omitempty"`   // An overlord above has a policy.
	Reading bool `json:"reading,omitempty"` // One has rights to read.
}

// PolicyState says how a sub-overlord treats operators who connect to it.
type PolicyState string

// The states.
const (
	PolicyCopied PolicyState = "copied" // It enforces its copy of the policies above.
	PolicyOwn    PolicyState = "own"    // Only its own policy decides.
	PolicyOpen   PolicyState = "open"   // It has no policy, and allows everything.
	PolicyClosed PolicyState = "closed" // It refuses them because of PolicyLimits.
)
