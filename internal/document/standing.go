package document

import (
	"fmt"
	"slices"
	"strings"

	"dominion/client"
	"dominion/internal/policy"
)

// Standing is what the roster says of one operator.
type Standing struct {
	Serial   uint64           `json:"serial,omitempty"` // Serial is 0 if the roster is hidden from her.
	IsMember bool             `json:"member"`
	IsKeeper bool             `json:"keeper"`
	Teams    []string         `json:"teams"`
	Lines    []policy.Written `json:"lines"`
	// KeyProblem says why this computer cannot sign for her. Only whoami sets it.
	KeyProblem string `json:"key_problem,omitempty"`
}

// StandingOf describes an operator by a version, which is nil if it is hidden from her.
func StandingOf(v *client.Roster, operator string) *Standing {
	s := &Standing{Serial: v.Number(), Teams: []string{}, Lines: []policy.Written{}}
	if v == nil || !v.Has(operator) {
		return s
	}

	who := v.SubjectOf(operator)
	s.IsMember, s.IsKeeper = true, slices.Contains(v.Keepers, operator)
	s.Teams = append(s.Teams, slices.Sorted(slices.Values(who.Teams))...)
	s.Lines = append(s.Lines, v.Policy.ListLinesOf(who)...)
	return s
}

// Summarize says in a few words what machines with the roster let the operator do.
func (s *Standing) Summarize(operator string) string {
	switch {
	case operator == "root":
		return "machines with the roster deny all orders of root; use your own login"
	case !s.IsMember:
		return operator + " is not in it, so its machines deny all orders; a keeper has to add the public ssh key"
	}

	text := fmt.Sprintf("version %d has %s", s.Serial, operator)
	if s.IsKeeper {
		text += " as a keeper"
	}
	if len(s.Teams) > 0 {
		text += ", in " + strings.Join(s.Teams, ", ")
	}
	if len(s.Lines) == 0 {
		return text + "; no line gives a right, so all orders are denied"
	}
	return text + "; an order also needs one of its lines"
}
