package signon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

const runnerPrefix = pki.SignOnPrefix + "ci."

// identify finds the name, the teams and the usual life of a verified token's login. accessToken may be empty.
func (c *setup) identify(ctx context.Context, t openid.Token, accessToken string) (login enrol.Login, err error) {
	login = enrol.Login{Issuer: t.Issuer, Subject: t.Subject, Token: t.Digest, TokenEnds: t.Expiry}
	err = call.Errorf(call.Denied, "the token is for a different audience, %.200q", strings.Join(t.Audience, " "))
	for _, r := range c.Runners {
		if r.Issuer != t.Issuer || !slices.Contains(t.Audience, r.Audience) {
			continue
		}
		if err = checkClaims(r, t.Claims); err == nil {
			login.Name, login.Teams, login.Life = runnerPrefix+r.Name, r.ListTeams(), runnerLogin
			login.Account = login.Name // The subject of a job changes with its branch.
			return login, nil
		}
	}
	party := t.Claims.Text("azp")
	if t.Issuer != c.Issuer || !slices.Contains(t.Audience, c.ClientID) || party != "" && party != c.ClientID {
		return login, err
	}
	login.Account, login.Life = t.Issuer+" "+t.Subject, policy.DefaultLogin
	p := c.newPerson(ctx, t, accessToken)
	if login.Name, err = c.chooseName(p); err != nil {
		return login, err
	}
	login.Teams, err = c.chooseTeams(p, login.Name)
	return login, err
}

// chooseTeams returns at least one team, or an error about the operator with that name.
func (c *setup) chooseTeams(p person, name string) ([]string, error) {
	claim := cmp.Or(c.GroupsClaim, "groups")
	from, err := p.findSource(claim)
	if err != nil {
		return nil, err
	}
	groups := from.List(claim)
	if teams := c.TeamsOf(groups); teams != nil {
		return teams, nil
	}

	if !from.Has(claim) && (p.token.IsLeftOut(claim) || from.IsLeftOut(claim)) {
		return nil, call.Errorf(call.Denied, "the provider omitted the claim %s for %s, as Entra ID does above 200 "+
			"groups (overage); configure it to send only the groups that are assigned to the application, or roles",
			claim, name)
	}
	has := strings.Join(groups, ", ")
	if !from.Has(claim) {
		has = "nothing; see " + p.suggestKeys("groups_claim")
	}
	return nil, call.Errorf(call.Denied, "%s is not in any group that may log in; the claim %s of %s contains: %.300s",
		name, claim, from.name, cmp.Or(has, "nothing"))
}

// checkClaims does not tell the wanted value, since any customer of a public platform can ask.
func checkClaims(r settings.Runner, claims openid.Claims) error {
	for _, wanted := range r.Claims {
		key, value, _ := strings.Cut(string(wanted), "=")
		prefix, isOpen := strings.CutSuffix(value, "*")
		fits := func(got string) bool { return got == value || isOpen && strings.HasPrefix(got, prefix) }
		if !slices.ContainsFunc(claims.List(key), fits) {
			return call.Errorf(call.Denied, "no CI runner with %s=%.200q may log in", key, claims.Text(key))
		}
	}
	return nil
}

// chooseName may give two people one name. The registrar then refuses the second.
// A name stays bound to its first account even if that is renamed, but a restore forgets the bindings since the backup.
// A name is refused if it is too long, begins with "ci." or contains ".only.".
func (c *setup) chooseName(p person) (string, error) {
	claim := cmp.Or(c.NameClaim, "preferred_username")
	from, err := p.findSource(claim)
	if err != nil {
		return "", err
	}
	given := from.Text(claim)
	switch {
	case given == "" || from.Text("sub") == "":
		return "", call.Errorf(call.Denied, "%s is missing the claim sub or %s; see %s", from.name, claim,
			p.suggestKeys("name_claim"))
	case claim == emailClaim && p.token.Text(verifiedClaim) == "false":
		return "", refuseAddress(given)
	}
	name, err := call.ParseName(pki.SignOnPrefix + spellName(given))
	if _, limited := policy.Limit(name); err != nil || limited || strings.HasPrefix(name, runnerPrefix) ||
		!strings.HasPrefix(name, pki.SignOnPrefix) {
		return "", call.Errorf(call.Denied, "%.100q is not a valid operator name; see name_claim in overlord.yaml",
			given)
	}
	return name, nil
}

// spellName returns a name that DNS allows. A part that has no ASCII letter or digit becomes a short digest.
// An @ becomes a dot, and any other character but ASCII letters, digits and dots a hyphen. Hyphens at either end of a
// part are dropped.
func spellName(given string) string {
	parts := strings.FieldsFunc(given, func(r rune) bool { return r == '@' || r == '.' })
	for i, part := range parts {
		digest := fmt.Sprintf("%.4x", sha256.Sum256([]byte(part)))
		parts[i] = cmp.Or(strings.Trim(strings.Map(mapNameRune, part), "-"), digest)
	}
	return strings.Join(parts, ".")
}

func mapNameRune(r rune) rune {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return r
	}
	return '-'
}
