package signon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"dominion/call"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/config"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

func TestTokenGetsItsNameAndTeams(t *testing.T) {
	const people, platform = "https://login.invalid", "https://git.invalid"
	c := setup{SSOConfig: settings.SSOConfig{
		Issuer: people, ClientID: "dominion", Groups: []config.Phrase{"web", "db=/Database Admins"},
		Runners: []settings.Runner{
			{
				Name: "release", Issuer: platform, Audience: "dc1", Teams: []string{"web"},
				Claims: []config.Phrase{"project=7", "ref=tags/*"},
			},
			{Name: "check", Issuer: platform, Audience: "dc1", Claims: []config.Phrase{"project=7"}},
		},
	}}
	ann := func(key string, value any) openid.Claims {
		return openid.Claims{"sub": "1", "preferred_username": "ann", "groups": "web", key: value}
	}
	job := func(project, ref string) openid.Claims { return openid.Claims{"project": project, "ref": ref} }
	for _, tt := range []struct {
		name, issuer, audience string
		claims                 openid.Claims
		want, refusal          string
	}{
		{"person", people, "dominion", ann("azp", "dominion"), "sso.ann [web]", ""},
		{"renamed group", people, "dominion", ann("groups", []any{"web", "/Database Admins", "x"}), "sso.ann [db web]", ""},
		{"team's name as a group", people, "dominion", ann("groups", "db"), "", "not in any group"},
		{"another client's token", people, "wiki", ann("azp", ""), "", "different audience"},
		{"token that another client has asked for", people, "dominion", ann("azp", "wiki"), "", "different audience"},
		{"person from the runners' issuer", platform, "dominion", ann("azp", ""), "", "different audience"},
		{"first runner that fits", platform, "dc1", job("7", "tags/v1"), "sso.ci.release [web]", ""},
		{"runner with one of two claims", platform, "dc1", job("7", "heads/tags/v1"), "sso.ci.check [ci]", ""},
		{"project with a longer number", platform, "dc1", job("70", "tags/v1"), "", `no CI runner with project="70"`},
		{"runner for another audience", platform, "dc2", job("7", "tags/v1"), "", "different audience"},
		{"runner from the people's issuer", people, "dc1", job("7", "tags/v1"), "", "different audience"},
	} {
		token := &oidc.IDToken{Issuer: tt.issuer, Subject: "1", Audience: []string{tt.audience}}
		login, err := c.identify(t.Context(), openid.Token{IDToken: token, Claims: tt.claims}, "")
		if tt.refusal != "" {
			wantError(t, tt.name, err, call.Denied, tt.refusal)
		} else if got := fmt.Sprint(login.Name, " ", login.Teams); err != nil || got != tt.want {
			t.Errorf("%s: %s, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}

func TestNameCannotPoseAsAnotherKindOfOperator(t *testing.T) {
	for given, want := range map[string]string{
		"Ann":                    "sso.ann",
		"ann_lee@example.org":    "sso.ann-lee.example.org",
		"root":                   "sso.root",
		"../{{x}}":               "sso.x",
		"ci.release":             "",
		"CI@release":             "",
		"nagios.only.check.run":  "",
		"@":                      "",
		"":                       "",
		strings.Repeat("a", 300): "",
	} {
		got, err := new(setup).chooseName(person{token: openid.Claims{"sub": "1", "preferred_username": given}})
		if got != want || (call.CodeOf(err) == call.Denied) != (want == "") {
			t.Errorf("chooseName(%.20q) = %q, %v; want %q", given, got, err, want)
		}
	}
}

func TestNamesWithoutASCIIStayDistinct(t *testing.T) {
	one, other := spellName("李"), spellName("王")
	if _, err := call.ParseName(one); err != nil || one == other {
		t.Errorf("the names are %q and %q: %v", one, other, err)
	}
}

func TestNameNeedsASubjectAndAVerifiedAddress(t *testing.T) {
	c := setup{SSOConfig: settings.SSOConfig{NameClaim: "email"}}
	_, err := c.chooseName(person{token: openid.Claims{"email": "ann@example.org"}})
	wantError(t, "no subject", err, call.Denied, "is missing the claim sub")
	_, err = c.chooseName(person{token: openid.Claims{"sub": "1", "email": "ann@example.org", "email_verified": false}})
	wantError(t, "an unverified address", err, call.Denied, "has not verified")
	wantError(t, "its advice", err, call.Denied, "Authentik")
	_, err = c.chooseName(person{token: openid.Claims{"sub": "1", "email": "ann@example.org", "email_verified": true}})
	noError(t, err)
}

func TestPolicyLimitsTheLifeOfALogin(t *testing.T) {
	p, err := policy.Parse([]byte("- {teams: oncall, login: 72h}\n- {teams: guests, login: 1h}"))
	noError(t, err)
	const usual = 8 * time.Hour
	for _, tt := range []struct {
		team        string
		asked, want time.Duration // A zero want is a refusal.
	}{
		{"web", 0, usual},
		{"web", time.Minute, time.Minute},
		{"web", usual + time.Millisecond, 0},
		{"oncall", 0, usual},
		{"oncall", 72 * time.Hour, 72 * time.Hour},
		{"oncall", 73 * time.Hour, 0},
		{"guests", 0, time.Hour},
		{"guests", 2 * time.Hour, 0},
	} {
		login := enrol.Login{Name: "sso.ann", Teams: []string{tt.team}, Life: usual}
		err := chooseLife(p, &login, uint64(tt.asked.Milliseconds()))
		if (err != nil) != (tt.want == 0) || err == nil && login.Life != tt.want {
			t.Errorf("%s asks for %s: %s, %v; want %s", tt.team, tt.asked, login.Life, err, tt.want)
		}
	}

	err = chooseLife(p, &enrol.Login{Name: "sso.ann", Life: usual}, 1<<63)
	wantError(t, "a time that overflows", err, call.Denied, "may log in for")
}
