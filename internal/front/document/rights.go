package document

import (
	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/trust/policy"
)

// Rights is the answer of whoami and policy show.
type Rights struct {
	Operator  string           `json:"operator"`
	Teams     []string         `json:"teams"`
	Unlimited bool             `json:"unlimited"`
	ReadsAll  bool             `json:"reads_all"`
	Lines     []policy.Written `json:"lines"`
	All       bool             `json:"all_lines"`                // The lines are the whole policy.
	Above     []string         `json:"policies_above,omitempty"` // Above has the overlords whose policies also apply.
	Login     *client.Login    `json:"login,omitempty"`
	Roster    *Standing        `json:"roster,omitempty"` // Roster is nil in a fleet without one.
}

// RightsOf converts the overlord's answer.
func RightsOf(m *apipb.ShowPolicyResponse) Rights {
	out := Rights{
		Operator: m.Operator, Teams: append([]string{}, m.Teams...), Unlimited: m.Unlimited, ReadsAll: m.ReadsAll,
		Lines: []policy.Written{}, All: m.All, Above: m.Above,
	}
	for _, l := range m.Lines {
		out.Lines = append(out.Lines, policy.Written{Line: int(l.Line), Keys: l.Keys})
	}
	return out
}

// Summarize says in a few words what the lines leave out.
func (r Rights) Summarize() string {
	switch method, limited := policy.Limit(r.Operator); {
	case limited:
		return "at most " + method + ", and may read its own jobs"
	case r.Unlimited && r.Roster != nil:
		return "limited by the roster, but not by a policy"
	case r.Unlimited:
		return "all; not limited by a policy"
	case r.ReadsAll && len(r.Lines) == 0:
		return "may read everything; no policy line applies"
	case r.ReadsAll:
		return "may read everything; these policy lines apply"
	case len(r.Lines) == 0:
		return "may only read their own jobs"
	}
	return "may read their own jobs; these policy lines apply"
}
