package signon

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/config"
	"dominion/internal/trust/openid"
)

// serveUserInfo takes a JSON object as the access token, and answers with it.
func serveUserInfo(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
}

func hashAccessToken(token string) string {
	sum := sha256.Sum256([]byte(token))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

func TestUserInfoSuppliesOnlyWhatTheTokenLacks(t *testing.T) {
	const (
		on, anyClient = "userinfo: true", "userinfo: true, userinfo_any_client: true"
		byAddress     = on + ", name_claim: email"

		thin     = `{"preferred_username":null,"groups":null}`
		noGroups = `{"groups":null}`
		address  = `{"email":"a@x"}`
		bob      = `{"sub":"1","preferred_username":"bob","groups":["db"]}`
	)
	s := newSite(t)
	for _, tt := range []struct{ name, keys, token, userInfo, want string }{
		{"name and groups", on, thin, bob, "sso.bob [db]"},
		{"only groups", on, noGroups, bob, "sso.ann [db]"},
		{"only the name", on, `{"preferred_username":null}`, bob, "sso.bob [web]"},
		{"nothing is missing", on, `{}`, "no JSON", "sso.ann [web]"},
		{"nothing is missing, and no access token", on, `{}`, "", "sso.ann [web]"},
		{"the token's empty list", on, `{"groups":[]}`, bob, "of the ID token contains: nothing"},
		{"missing in both", on, noGroups, `{"sub":"1"}`, "of UserInfo contains: nothing; see groups_claim and scopes"},
		{"without the key", "", noGroups, bob, "contains: nothing; see groups_claim, scopes and userinfo"},
		{"no access token", on, thin, "", "requires an access token"},
		{"another person's access token", anyClient, thin, `{"sub":"2","groups":["db"]}`, "different account"},
		{"another client's access token", on, `{"groups":null,"at_hash":"x"}`, bob, "not issued with this ID token"},
		{"a wrong hash, for any client", anyClient, `{"groups":null,"at_hash":"x"}`, bob, "not issued with"},
		{"no hash", on, `{"groups":null,"at_hash":null}`, bob, "see userinfo_any_client"},
		{"no hash, for any client", anyClient, `{"groups":null,"at_hash":null}`, bob, "sso.ann [db]"},
		{"another client's ID token", on, `{"groups":null,"aud":"wiki"}`, bob, "different audience"},
		{"a huge access token", on, thin, strings.Repeat("x", openid.MaxToken+1), "larger than 64 KiB"},

		{"verified at UserInfo", byAddress, address, `{"sub":"1","email":"a@x","email_verified":true}`, "sso.a.x [web]"},
		{"unverified there", byAddress, address, `{"sub":"1","email":"a@x","email_verified":false}`, "not verified"},
		{"nobody says", byAddress, address, `{"sub":"1","email":"a@x"}`, "not verified"},
		{"UserInfo is kept from saying", byAddress, address, "", "requires an access token"},
		{"another verified address", byAddress, address, `{"sub":"1","email":"b@x","email_verified":true}`, "sso.b.x"},
		{"verified without an address", byAddress, `{"email_verified":true}`, `{"sub":"1","email":"b@x"}`, "not verified"},
		{
			"unverified in the token", byAddress, `{"email":"a@x","email_verified":false}`,
			`{"sub":"1","email":"a@x","email_verified":true}`, "not verified",
		},
		{"an address as the group", on + ", groups_claim: email", `{}`, `{"sub":"1","email":"web"}`, "not verified"},
	} {
		sso, err := config.Parse[settings.SSOConfig]("sso", fmt.Appendf(nil,
			"{issuer: '%s', client_id: dominion, groups: [web, db], %s}", s.provider.URL, tt.keys))
		noError(t, err)
		noError(t, s.Configure(sso))
		claims := openid.Claims{"at_hash": hashAccessToken(tt.userInfo)}
		noError(t, json.Unmarshal([]byte(tt.token), &claims))

		c := s.setup.Load()
		token, err := c.verify(t.Context(), s.signToken(s.key, claims))
		noError(t, err)
		login, err := c.identify(t.Context(), token, tt.userInfo)
		if !strings.HasPrefix(tt.want, "sso.") {
			wantError(t, tt.name, err, call.Denied, tt.want)
		} else if got := fmt.Sprint(login.Name, " ", login.Teams); err != nil || !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: %s, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}

func TestAccessTokenIsWantedOnlyWithTheKeyUserInfo(t *testing.T) {
	s := newSite(t)
	sso := s.setup.Load().SSOConfig
	for _, sso.UserInfo = range []bool{false, true} {
		noError(t, s.Configure(sso))
		resp, err := s.Provider(t.Context(), new(apipb.ProviderRequest))
		noError(t, err)
		if resp.WantsAccessToken != sso.UserInfo {
			t.Errorf("with userinfo: %t, the answer is %v", sso.UserInfo, resp)
		}
	}
}

func TestTooManyGroupsAreNamedAsTheCause(t *testing.T) {
	s := newSite(t)
	for _, overage := range []openid.Claims{
		{"groups": nil, "hasgroups": true},
		{
			"groups": nil, "_claim_names": openid.Claims{"groups": "src1"},
			"_claim_sources": openid.Claims{"src1": openid.Claims{"endpoint": s.provider.URL + "/groups"}},
		},
	} {
		_, err := s.signOn(s.signToken(s.key, overage), s.newCSR())
		wantError(t, fmt.Sprint(overage), err, call.Denied, "above 200 groups")
	}
}
