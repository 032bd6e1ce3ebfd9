package session

import "slices"

// Features that an agent names in its HELLO, and that an overlord looks for.
const (
	FeatureProbe     = "probe"     // Every agent names it. An overlord refuses any other.
	FeatureInventory = "inventory" // The agent keeps an inventory, and calls MethodInventory.
)

// PeerHas reports whether the peer's HELLO named a feature.
func (s *Session) PeerHas(feature string) bool {
	return slices.Contains(s.hello.GetFeatures(), feature)
}

// MethodRules sends a machine all rules that the overlord keeps for it, as a list of rules.Signed.
const MethodRules = "session.rules"

// MethodLate asks a sub-overlord for the results of machines that its parent stopped waiting for.
const MethodLate = "session.late"

// LateArgs are the arguments of MethodLate.
type LateArgs struct {
	Job      string `json:"job"`
	Machines string `json:"machines"` // folded
}

// LateResult answers MethodLate, by machine. The parent asks again for results that did not fit.
type LateResult map[string]JobResult

// MethodRoster brings an agent one version of the roster. In the other direction it carries the agent's state.
const MethodRoster = "session.roster"

// MethodRosters asks a sub-overlord for the states of its branch, as a list of roster.Holders.
const MethodRosters = "session.rosters"
