package session

// MethodLimits gives a sub-overlord the restrictions from above. The arguments are LimitsArgs, and the answer is a
// LimitsResult.
const MethodLimits = "session.limits"

// LimitsArgs announces the version of a sub-overlord's copy, and may have a part of it.
type LimitsArgs struct {
	// NeedsCopy is always true. Without it, a sub-overlord of 0.7.0 that has no copy yet would admit every operator.
	NeedsCopy bool `json:"calls,omitempty"`
	// SendsCopies reports whether a copy comes, now or after a hold. It is false below an unsupported overlord.
	SendsCopies bool `json:"copies,omitempty"`

	Version     string `json:"version,omitempty"`     // Version is a digest of the whole copy.
	Revocations uint64 `json:"revocations,omitempty"` // Revocations is the number of the sender's list.
	// Part belongs to a DirectoryResult without pages, which leads from the version From to Version.
	Part Part   `json:"part,omitzero"`
	From string `json:"from,omitempty"`
}

// LimitsResult says what a sub-overlord has stored and enforces.
type LimitsResult struct {
	TakesCopies bool   `json:"copies,omitempty"` // TakesCopies is always true. A parent of 0.7.0 needs it.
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
