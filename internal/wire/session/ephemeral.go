package session

import "path"

// MethodEphemeral tells the parent of the ephemeral machines below a sub-overlord: EphemeralArgs, answered by
// EphemeralResult. Each session begins with the whole list, and then has the changes. The parent
// answers when it has fetched the news, and has reported them to its own parent.
const MethodEphemeral = "session.ephemeral"

// EphemeralArgs is a page of the whole list, or of its changes.
type EphemeralArgs struct {
	IsFirst  bool               `json:"first,omitempty"` // IsFirst begins the whole list.
	IsLast   bool               `json:"last,omitempty"`  // IsLast finishes it: machines that it has not named are gone.
	Machines []EphemeralMachine `json:"machines,omitempty"`
	Gone     []string           `json:"gone,omitempty"` // Gone has paths such as rack1/web7.
	// HasNews says that the permanent machines may have changed, so that the parent asks with MethodMap.
	HasNews bool `json:"news,omitempty"`
	// Lists narrows HasNews to some overlords, with paths as in Changed. If it is empty, the parent asks them all.
	Lists []string `json:"lists,omitempty"`
	// Changed has the overlords whose records have changed, so that the parent asks with MethodDirectory. Each is a
	// path from the sender, and "" is the sender itself. After IsLast the parent asks them all.
	Changed []string `json:"changed,omitempty"`
}

// EphemeralMachine is a new or changed machine. Its times are milliseconds.
type EphemeralMachine struct {
	Name string `json:"name"`
	// Via leads from the sender to the machine's own overlord, with slashes. It is empty for the sender's own machine.
	Via         string `json:"via,omitempty"`
	AfterMs     int64  `json:"after_ms"`
	SinceMs     int64  `json:"since_ms"`
	IsSuccessor bool   `json:"successor,omitempty"`
	IsOffline   bool   `json:"offline,omitempty"`
	HasStopped  bool   `json:"stopped,omitempty"` // HasStopped reports whether its agent has said goodbye.
}

// Path returns Via with the name. It tells apart machines of one name.
func (m EphemeralMachine) Path() string { return path.Join(m.Via, m.Name) }

// EphemeralResult names the machines that must not be retired.
type EphemeralResult struct {
	Spared string `json:"spared,omitempty"` // Spared is folded, and has those in maintenance at or above the parent.
}
