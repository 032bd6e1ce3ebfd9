package policy

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// The lengths of a login by single sign-on.
const (
	DefaultLogin = 12 * time.Hour
	MaxLogin     = pki.OperatorLife
)

const maxTeam = 63 // It counts the bytes of a name.

// Subject is an operator as the policy sees her.
type Subject struct {
	Name     string   // It has no role.
	Teams    []string // They are those of her certificate. The policy may add others.
	SignedOn bool     // She has logged in by single sign-on.
}

// SubjectOf returns the owner of a verified certificate. With a nil one she has only her name.
func SubjectOf(name string, cert *x509.Certificate) Subject {
	teams, signedOn := pki.TeamsOf(cert)
	return Subject{Name: name, Teams: teams, SignedOn: signedOn}
}

// ParseTeam checks the name of a team, and returns it in lower case.
func ParseTeam(text string) (string, error) {
	name := strings.ToLower(strings.TrimSpace(text))
	if _, err := call.ParseName(strings.ReplaceAll(name, "_", "x")); err != nil || len(name) > maxTeam {
		return "", fmt.Errorf("%.80q is not a valid team name; use at most %d letters, digits and \"-_.\"",
			text, maxTeam)
	}
	return name, nil
}

// people is a list of patterns for the names of operators.
type people []person

type person struct {
	pattern target.Pattern
	// takesSignOn is false for a pattern such as *-admin, since people may choose their names at a provider.
	takesSignOn bool
}

func parsePeople(text string) (out people, _ error) {
	if _, err := target.Glob(text); err != nil {
		return nil, err // The error has positions in the whole text.
	}
	for _, part := range alternatives(text) {
		pattern, err := target.Glob(part)
		if err != nil {
			return nil, err
		}
		part = strings.ToLower(strings.TrimSpace(part))
		out = append(out, person{pattern, part == "*" || strings.HasPrefix(part, pki.SignOnPrefix)})
	}
	return out, nil
}

func (ps people) has(who Subject) bool {
	return slices.ContainsFunc(ps, func(p person) bool {
		return (p.takesSignOn || !who.SignedOn) && p.pattern.Match(who.Name)
	})
}

// TeamsOf returns the teams of an operator's certificate and those that the policy gives her, sorted.
func (p *Policy) TeamsOf(who Subject) []string {
	teams := slices.Clone(who.Teams)
	if p != nil {
		for i := range p.teams {
			if l := &p.teams[i]; l.operators.has(who) {
				teams = append(teams, l.teams...)
			}
		}
	}
	slices.Sort(teams)
	return slices.Compact(teams)
}

// findLines returns the lines that are for an operator, and count here.
func (p *Policy) findLines(who Subject) []*line {
	return slices.DeleteFunc(p.findLinesAnywhere(who), func(l *line) bool { return !p.countsHere(l) })
}

func (p *Policy) findLinesAnywhere(who Subject) (out []*line) {
	if p == nil {
		return nil
	}
	teams := p.TeamsOf(who)
	isHers := func(team string) bool { return slices.Contains(teams, team) }
	for i := range p.lines {
		if l := &p.lines[i]; l.operators.has(who) || slices.ContainsFunc(l.teams, isHers) {
			out = append(out, l)
		}
	}
	return out
}

// LongestLogin returns the longest login that a line gives an operator, or else usual.
func (p *Policy) LongestLogin(who Subject, usual time.Duration) (longest time.Duration) {
	for _, l := range p.findLines(who) {
		longest = max(longest, l.login)
	}
	longest = cmp.Or(longest, usual)
	if p == nil || p.also == nil {
		return longest
	}
	return min(longest, p.also.LongestLogin(who, usual))
}

// EmptyTeams describes the first team that has a line, no members in the policy, and no place in known.
func (p *Policy) EmptyTeams(known []string) []string {
	if p == nil {
		return nil
	}
	known = slices.Clone(known)
	for _, l := range p.teams {
		known = append(known, l.teams...)
	}
	for _, l := range p.lines {
		if at := slices.IndexFunc(l.teams, func(t string) bool { return !slices.Contains(known, t) }); at >= 0 {
			return []string{fmt.Sprintf(`policy line %d: nobody is in the team %s; add a line such as `+
				`{team: %[2]s, members: "alice,bob"}`, l.number, l.teams[at])}
		}
	}
	return nil
}
