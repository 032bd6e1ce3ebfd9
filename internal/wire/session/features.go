package session

import "slices"

// Features that an agent names in its HELLO.
const (
	FeatureAt    = "at"    // it keeps an order until its time
	FeatureRules = "rules" // it answers MethodRules
	FeatureLists = "lists" // it forgets no revocation, and answers MethodLists

	FeatureConditions = "conditions" // its own policy may have teams and conditions
	FeatureRoster     = "roster"     // it can have a roster, and passes evidence on
	FeatureStrings    = "strings"    // its conditions have the string functions and version()
	FeatureSources    = "sources"    // its inventory has the sections sources, unfinished, security and lists
	FeatureRuleStops  = "rule_stops" // MethodRules may carry a rules.Stops
	FeatureBacklog    = "backlog"    // it runs late work in order, and reads an ACK with BACKLOG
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
