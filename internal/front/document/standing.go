package document

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/client"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// Standing is what the roster says of one operator.
type Standing struct {
	Serial   uint64           `json:"serial,omitempty"` // Serial is 0 if the roster is hidden from her.
	IsMember bool             `json:"member"`
	IsKeeper bool             `json:"keeper"`
	Teams    []string         `json:"teams"`
	Lines    []policy.Written `json:"lines"`
	Rights   []Right          `json:"rights"`
	// KeyProblem says why this computer cannot sign for her. Only whoami sets it.
	KeyProblem string `json:"key_problem,omitempty"`
}

// Right is an approved right for a time.
type Right struct {
	ID      string    `json:"id"`
	Methods string    `json:"methods"`
	Targets string    `json:"targets"`
	Until   time.Time `json:"until"`
}

// StandingOf describes an operator by a version, which is nil if it is hidden from her.
func StandingOf(v *client.Roster, operator string) *Standing {
	s := &Standing{Serial: v.Number(), Teams: []string{}, Lines: []policy.Written{}, Rights: []Right{}}
	if v == nil || !v.Has(operator) {
		return s
	}

	who := v.SubjectOf(operator)
	s.IsMember, s.IsKeeper = true, slices.Contains(v.Keepers, operator)
	s.Teams = append(s.Teams, slices.Sorted(slices.Values(who.Teams))...)
	s.Lines = append(s.Lines, v.Policy.ListLinesOf(who)...)
	return s
}

// AddRights adds those of some approved rights that belong to an operator.
func (s *Standing) AddRights(operator string, rights []*roster.Evidence) {
	for _, e := range rights {
		if e.Author == operator {
			s.Rights = append(s.Rights, Right{e.ID(), e.Methods, e.Targets, e.Until().UTC()})
		}
	}
}

// Summarize says in a few words what machines with the roster let the operator do.
func (s *Standing) Summarize(operator string) string {
	switch {
	case operator == "root":
		return "machines that have the roster deny all orders from root; use your own login"
	case !s.IsMember:
		return operator + " is not in the roster, so machines that have it deny all orders; ask a keeper to add the " +
			"public ssh key"
	}

	text := fmt.Sprintf("version %d has %s", s.Serial, operator)
	if s.IsKeeper {
		text += " as a keeper"
	}
	if len(s.Teams) > 0 {
		text += ", in " + strings.Join(s.Teams, ", ")
	}
	if len(s.Lines) == 0 {
		return text + "; no roster line grants any rights, so all orders are denied"
	}
	return text + "; an order must also be allowed by a roster line"
}
