package settings

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/config"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/policy"
)

// SSOConfig is the key sso of overlord.yaml.
type SSOConfig struct {
	// URL of the identity provider at which people log in, exactly as it appears in the provider's tokens.
	// Default: none. Example: `https://login.example.org/realms/staff`.
	Issuer string `yaml:"issuer"`
	// Client ID under which Dominion is registered at the provider. Register it as a public or desktop client.
	// Default: none. Example: `dominion`.
	ClientID string `yaml:"client_id"`
	// Secret of a desktop client, if the provider demands one. Anybody who reaches the overlord's port can read it.
	// Default: none. Example: `not-confidential`.
	ClientSecret string `yaml:"client_secret"`
	// Groups at the provider whose members may log in. The members of each group form a team of the same name in
	// Dominion. Write `TEAM=GROUP` to give the team a different name.
	// Default: none. Example: `[web, "db=/Database Admins"]`.
	Groups []config.Phrase `yaml:"groups"`
	// Claim that gives a person's name.
	// Default: `preferred_username`. Example: `email`.
	NameClaim string `yaml:"name_claim"`
	// Claim that lists a person's groups. Use dots to name a claim inside a nested object.
	// Default: `groups`. Example: `realm_access.roles`.
	GroupsClaim string `yaml:"groups_claim"`
	// Ask the provider's UserInfo endpoint if the ID token lacks the name or the groups. The overlord then gets each
	// person's access token.
	// Default: `false`. Example: `true`.
	UserInfo bool `yaml:"userinfo"`
	// Query the UserInfo endpoint even if the ID token has no `at_hash`. Without that claim, the overlord cannot rule
	// out that the access token was issued to another application.
	// Default: `false`. Example: `true`.
	UserInfoAnyClient bool `yaml:"userinfo_any_client"`
	// Scopes to request in addition to `openid`.
	// Default: those of `profile`, `email` and `groups` that the provider lists. Example: `[profile, roles]`.
	Scopes []string `yaml:"scopes"`
	// Port of the redirect to `http://127.0.0.1/callback`, for a provider that wants a fixed one.
	// Default: any. Example: `8250`.
	RedirectPort int `yaml:"redirect_port"`
	// PEM file with additional certificate authorities to trust, for the identity provider and for CI platforms.
	// Default: none. Example: `/etc/dominion/company-ca.pem`.
	CAFile string `yaml:"ca_file"`
	// Rules for CI jobs that log in with an ID token from their CI platform. The first rule that matches applies.
	// Default: none. Example: `[{name: deploy, issuer: "https://git.example.org", audience: dc1, claims:
	// [project_id=7]}]`.
	Runners []Runner `yaml:"runners"`
}

// Runner admits the CI jobs whose tokens fit.
type Runner struct {
	// Name of the rule. CI jobs that match the rule log in as the operator `sso.ci.NAME`.
	// Required. Example: `deploy`.
	Name string `yaml:"name"`
	// URL of the CI platform, exactly as it appears in the platform's tokens.
	// Required. Example: `https://token.actions.githubusercontent.com`.
	Issuer string `yaml:"issuer"`
	// Audience that the CI job's token must have. Do not use the same audience for any other service.
	// Required. Example: `dc1.example.org`.
	Audience string `yaml:"audience"`
	// Claims that the token must have, each as `CLAIM=VALUE`; all must match. A `*` at the end of a value matches any
	// remaining text.
	// Required. Example: `[repository=example/site, ref=refs/tags/*]`.
	Claims []config.Phrase `yaml:"claims"`
	// Teams to which these CI jobs belong.
	// Default: `[ci]`. Example: `[web]`.
	Teams []string `yaml:"teams"`
}

// IsOn reports whether anybody may log in by single sign-on.
func (c SSOConfig) IsOn() bool { return c.Issuer != "" || len(c.Runners) > 0 }

func splitGroup(entry config.Phrase) (team, group string) {
	team, group, isRenamed := strings.Cut(string(entry), "=")
	if !isRenamed {
		group = team
	}
	return strings.ToLower(strings.TrimSpace(team)), strings.TrimSpace(group)
}

// TeamsOf returns the sorted teams of a person with these groups. Without any she is not admitted.
func (c SSOConfig) TeamsOf(groups []string) (teams []string) {
	for _, entry := range c.Groups {
		if team, group := splitGroup(entry); slices.Contains(groups, group) {
			teams = append(teams, team)
		}
	}
	slices.Sort(teams)
	return slices.Compact(teams)
}

// These patterns find an LDAP name in groups: a whole one without a team, and the parts of one that YAML has split.
var (
	ldapName     = lazyregexp.New(`(?i)^\s*(cn|ou|uid)\s*=[^=]*,\s*\w+\s*=`)
	ldapHead     = lazyregexp.New(`(?i)(^|=)\s*cn=[^=,]*$`)
	ldapNextPart = lazyregexp.New(`(?i)^(cn|ou|dc|o)=`)
)

// FindMistakes describes the entries of groups that are valid, but probably mean something else.
func (c SSOConfig) FindMistakes() (mistakes []string) {
	for i, entry := range c.Groups {
		team, group := splitGroup(entry)
		switch {
		case ldapName().MatchString(string(entry)):
			mistakes = append(mistakes, fmt.Sprintf("sso.groups: %q is read as the team %s and the group %q; "+
				"put a team before an LDAP name: %q", entry, team, group, "TEAM="+entry))
		case i > 0 && ldapHead().MatchString(string(c.Groups[i-1])) && ldapNextPart().MatchString(string(entry)):
			mistakes = append(mistakes, fmt.Sprintf("sso.groups: %q is read as a separate entry, and admits the "+
				"group %q; "+
				`put an LDAP name in quotes, after a team: "TEAM=CN=ops,OU=groups"`, entry, group))
		}
	}
	return mistakes
}

// ListTeams returns all teams that a login can give.
func (c SSOConfig) ListTeams() (teams []string) {
	for _, entry := range c.Groups {
		team, _ := splitGroup(entry)
		teams = append(teams, team)
	}
	for _, r := range c.Runners {
		teams = append(teams, r.ListTeams()...)
	}
	return teams
}

// ListTeams returns at least one team.
func (r Runner) ListTeams() (teams []string) {
	for _, team := range r.Teams {
		teams = append(teams, strings.ToLower(strings.TrimSpace(team)))
	}
	if teams == nil {
		return []string{"ci"}
	}
	return teams
}

func (c SSOConfig) check(isSub bool) error {
	forPeople := c.Issuer != "" || c.ClientID != "" || len(c.Groups) > 0 || c.ClientSecret != "" || c.UserInfo
	switch {
	case c.IsOn() && isSub:
		return errors.New("not supported on a sub-overlord; operators log in at the top overlord, and their " +
			"certificates are valid here too")
	case c.RedirectPort < 0 || c.RedirectPort > 65535:
		return fmt.Errorf("redirect_port: %d is not a valid port", c.RedirectPort)
	case c.UserInfoAnyClient && !c.UserInfo:
		return errors.New("userinfo_any_client: this setting requires userinfo: true")
	case !forPeople:
	case openid.CheckURL(c.Issuer) != nil:
		return fmt.Errorf("issuer: %w", openid.CheckURL(c.Issuer))
	case c.ClientID == "":
		return errors.New("client_id: a value is required")
	case len(c.Groups) == 0:
		return errors.New("groups: list the groups that may log in; otherwise anyone in your organisation could log in")
	}
	for _, team := range c.ListTeams() {
		if _, err := policy.ParseTeam(team); err != nil {
			return fmt.Errorf("%w; for a group with a different name, use TEAM=GROUP", err)
		}
	}
	for i, r := range c.Runners {
		if err := r.check(); err != nil {
			return fmt.Errorf("runners: entry %d: %w", i+1, err)
		}
	}
	_, err := openid.ReadAuthorities(c.CAFile)
	return err
}

func (r Runner) check() error {
	if name, err := call.ParseName(r.Name); err != nil || name != r.Name || strings.Contains(name, ".") {
		return fmt.Errorf("name: %q is not valid; use lower-case letters, digits and hyphens", r.Name)
	}
	if err := openid.CheckURL(r.Issuer); err != nil {
		return fmt.Errorf("issuer: %w", err)
	}
	if r.Audience == "" || len(r.Claims) == 0 {
		return errors.New("audience and claims are required; without them, any job on that platform could log in")
	}
	for _, claim := range r.Claims {
		if key, value, _ := strings.Cut(string(claim), "="); key == "" || strings.Trim(value, "*") == "" {
			return fmt.Errorf("claims: %q would match anyone; use CLAIM=VALUE", claim)
		}
	}
	return nil
}
