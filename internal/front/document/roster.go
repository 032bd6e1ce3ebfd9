package document

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"dominion/client"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Roster is one version of the roster.
type Roster struct {
	Fleet    string   `json:"fleet"`
	Serial   uint64   `json:"serial"`
	Digest   string   `json:"digest"`
	People   []string `json:"people"`
	Keepers  []string `json:"keepers"`
	Quorum   int      `json:"quorum"`
	SignedBy []string `json:"signed_by"`
	Lacks    string   `json:"lacks,omitempty"` // It names the missing signatures of a draft.
	Text     string   `json:"text,omitempty"`
	// Warnings has what a keeper is told before she signs. Only roster edit --dry-run sets it.
	Warnings []string `json:"warnings,omitempty"`
}

// RosterOf describes the version after previous. Each may be nil.
func RosterOf(previous, v *client.Roster) *Roster {
	if v == nil {
		return nil
	}
	// A draft could put any key under a keeper's name, so the names are those of the version in force.
	signers := slices.Sorted(maps.Keys(v.SignedBy(cmp.Or(previous, v).Roster)))
	doc := &Roster{
		Fleet: v.Fleet, Serial: v.Serial, Digest: v.Digest, People: v.People, Keepers: v.Keepers, Quorum: v.Quorum,
		SignedBy: append([]string{}, signers...),
	}
	if err := v.CheckQuorums(previous); err != nil {
		doc.Lacks = err.Error()
	}
	return doc
}

// RosterStatus is the output of roster status.
type RosterStatus struct {
	Roster   *Roster      `json:"roster"`
	Draft    *Roster      `json:"draft"`
	Machines []Protection `json:"machines"`
	Warnings []string     `json:"warnings"`
	Limits   []string     `json:"limits"` // Limits has what no roster prevents.
	// IsPartial reports whether the policy may hide further machines from the operator.
	IsPartial bool `json:"partial"`
}

// Protection is the state of the roster on some machines.
type Protection struct {
	State  string   `json:"state"` // It is protected, behind, faulty, unprotected or unknown.
	Serial uint64   `json:"serial"`
	Detail string   `json:"detail"`
	Names  []string `json:"names"`
}

// ProtectionOf accounts for all known machines, also those of which no overlord has told. newest may be nil.
func ProtectionOf(newest *client.Roster, states []client.RosterState, known []string) []Protection {
	out, isTold := []Protection{}, make(map[string]bool)
	for _, s := range states {
		p := Protection{Serial: s.Serial}
		p.Names, _ = target.Unfold(s.Machines) // The machines of a bad list are unknown.
		for _, name := range p.Names {
			isTold[name] = true
		}
		if p.State, p.Detail = judgeProtection(newest, s.State); s.IsUnpinned {
			p.Detail += "; nothing in its configuration prevents an older agent from starting"
		}
		if s.IsAway {
			p.Detail += "; offline"
		}
		out = append(out, p)
	}
	if rest := slices.DeleteFunc(slices.Clone(known), func(name string) bool { return isTold[name] }); len(rest) > 0 {
		out = append(out, Protection{State: "unknown", Detail: "not reported by any sub-overlord", Names: rest})
	}
	slices.SortFunc(out, func(a, b Protection) int { return cmp.Compare(a.State+a.Detail, b.State+b.Detail) })
	return out
}

func judgeProtection(newest *client.Roster, s roster.State) (state, detail string) {
	var known *roster.Roster
	if newest != nil {
		known = newest.Roster
	}
	switch foreign := roster.DescribeForeign(known, s); {
	case s.IsUnknown:
		return "unknown", "no roster status reported"
	case s.Problem != "":
		return "faulty", s.Problem
	case s.Serial == 0:
		return "unprotected", "not adopted"
	case foreign != "":
		return "faulty", foreign
	case s.Serial < newest.Number():
		return "behind", fmt.Sprintf("version %d (%s)", s.Serial, roster.Shorten(s.Digest))
	}
	return "protected", fmt.Sprint("version ", s.Serial)
}
