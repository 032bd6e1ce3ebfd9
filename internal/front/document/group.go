package document

import "dominion/api/apipb"

// Group is the JSON form of a group of machines.
type Group struct {
	Name    string `json:"name"`
	Members string `json:"members"` // folded
	Count   uint64 `json:"count"`
	Live    string `json:"live,omitempty"` // the expression that is resolved at each use
	Where   string `json:"where,omitempty"`

	// Sites has the sub-overlords that have a group of this name.
	Sites []string `json:"sites,omitempty" csv:"optional"`
	// IsOnlyAtSites reports that the overlord that was asked has no group of this name.
	IsOnlyAtSites bool `json:"only_at_sites,omitempty" csv:"optional"`
	// Undecided has the folded machines that may be members, but whose sub-overlord did not say so.
	Undecided string `json:"undecided,omitempty" csv:"optional"`
}

// GroupOf converts a group.
func GroupOf(g *apipb.Group) Group {
	return Group{
		Name: g.GetName(), Members: g.GetMembers(), Count: g.GetCount(), Live: g.GetLive(), Where: g.GetWhere(),
		Sites: g.GetSites(), IsOnlyAtSites: g.GetOnlyAtSites(), Undecided: g.GetUndecided(),
	}
}

// GroupSource is the JSON form of a program that supplies groups.
type GroupSource struct {
	Name    string   `json:"name"`
	File    string   `json:"file"`
	Groups  []string `json:"groups"` // as written in a target, without the @
	Problem string   `json:"problem,omitempty"`
}
