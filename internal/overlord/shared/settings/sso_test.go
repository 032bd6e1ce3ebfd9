package settings

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"dominion/internal/text/config"
	"dominion/internal/trust/openid"
)

func TestSignOnThatAdmitsAnybodyIsRefused(t *testing.T) {
	const people, runner = "issuer: 'https://a.invalid', client_id: d", "runners: [{name: a, issuer: 'https://a.invalid', "
	for keys, want := range map[string]string{
		people: "your organisation", people + ", groups: ['*']": "TEAM=GROUP", people + ", groups: ['a=b c']": "<nil>",
		"issuer: 'http://a.invalid'": "https://", "groups: [a]": "issuer", runner + "audience: a}]": "any job",
		runner + "claims: [a=b]}]": "any job", runner + "audience: a, claims: ['sub=*']}]": "match anyone",
		"client_secret: a": "issuer", people + ", groups: [a], userinfo_any_client: true": "requires userinfo",
	} {
		c, err := config.Parse[SSOConfig]("sso", []byte("{"+keys+"}"))
		if got := fmt.Sprint(c.check(false)); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %v, %s; want %s", keys, err, got, want)
		}
	}
}

func TestLDAPNamesThatAreMisreadAreLikelyMistakes(t *testing.T) {
	for groups, want := range map[string]string{
		`["CN=ops,OU=g"]`:          `read as the team cn and the group "ops,OU=g"`,
		`['cn=Ops\, EU, ou=g']`:    "read as the team cn",
		`[CN=ops,OU=g]`:            `admits the group "g"`,
		`[ops=CN=ops,DC=example]`:  `admits the group "example"`,
		`["ops=CN=ops,OU=g", web]`: "[]",
		`["cn=CN=china,OU=g"]`:     "[]",
		`[web, dc=Data Centre]`:    "[]",
		`[cn=China, us=America]`:   "[]",
	} {
		c, err := config.Parse[SSOConfig]("sso", []byte("groups: "+groups))
		if got := fmt.Sprint(c.FindMistakes()); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %v, %s; want %s", groups, err, got, want)
		}
	}
}

func TestRecipeOfEachProviderLoadsAndGivesATeam(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/security/sso.md")
	if err != nil {
		t.Fatal(err)
	}
	// A claim of each provider, as its documentation shows it.
	examples := map[string]openid.Claims{
		"Entra ID":  {"roles": []any{"web"}},
		"Google":    {"hd": "example.org"},
		"Okta":      {"groups": []any{"Everyone", "dominion-web"}},
		"Keycloak":  {"groups": []any{"/web"}},
		"Authentik": {"groups": []any{"web"}},
	}
	for provider, claims := range examples {
		_, section, _ := strings.Cut(string(page), "\n## "+provider+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		_, file, _ := strings.Cut(section, "```yaml\n")
		file, _, _ = strings.Cut(file, "```")

		c, err := config.Parse[Config](provider, []byte(file))
		if err == nil {
			err = c.Check()
		}
		teams := c.SSO.TeamsOf(claims.List(cmp.Or(c.SSO.GroupsClaim, "groups")))
		if mistakes := c.SSO.FindMistakes(); err != nil || mistakes != nil || len(teams) != 1 {
			t.Errorf("%s: %v, with the mistakes %q and the teams %q", provider, err, mistakes, teams)
		}
	}
}
