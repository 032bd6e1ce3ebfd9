package signon

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/text/config"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, what string, err error, code call.Code, text string) {
	t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s: %v; want the code %v and %q", what, err, code, text)
	}
}

// site is a Service with a real store, and a provider on loopback whose group web is admitted.
type site struct {
	*Service
	t        *testing.T
	provider *httptest.Server
	key      *ecdsa.PrivateKey // The provider signs with key.
}

func newSite(t *testing.T) *site {
	t.Parallel()
	co := coretest.Open(t)
	catalogue, err := methods.New(co)
	noError(t, err)
	s := &site{Service: New(co, access.New(co, catalogue)), t: t, key: newKey(t)}
	co.Registrar, err = enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		Overlord: co.Config.Name, Glob: func(string) (func(string) bool, error) { return nil, nil },
	})
	noError(t, err)
	coretest.WriteFile(t, co, statedir.Policy, "- {teams: web, methods: '*', targets: 'web*'}")
	noError(t, s.access.LoadPolicy())

	keys := []oidctest.PublicKey{{PublicKey: s.key.Public(), KeyID: "1", Algorithm: oidc.ES256}}
	provider := &oidctest.Server{PublicKeys: keys}
	mux := http.NewServeMux()
	mux.Handle("/keys", provider)
	mux.HandleFunc("/me", serveUserInfo)
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"issuer":"http://%s","jwks_uri":"http://%[1]s/keys","userinfo_endpoint":"http://%[1]s/me",
			"id_token_signing_alg_values_supported":["ES256"]}`, r.Host)
	})
	s.provider = httptest.NewServer(mux)
	t.Cleanup(s.provider.Close)
	sso := settings.SSOConfig{Issuer: s.provider.URL, ClientID: "dominion", Groups: []config.Phrase{"web"}}
	noError(t, s.Configure(sso))
	return s
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	key, err := pki.NewKey()
	noError(t, err)
	return key
}

// signToken returns a new token of ann, with some other claims.
func (s *site) signToken(key *ecdsa.PrivateKey, other openid.Claims) string {
	claims := openid.Claims{
		"iss": s.provider.URL, "aud": "dominion", "sub": "1", "preferred_username": "ann", "groups": []string{"web"},
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(), "jti": rand.Text(),
	}
	maps.Copy(claims, other)
	text, err := json.Marshal(claims)
	noError(s.t, err)
	return oidctest.SignIDToken(key, "1", oidc.ES256, string(text))
}

func (s *site) newCSR() []byte {
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: enrol.SignOnName}, newKey(s.t))
	noError(s.t, err)
	return csr
}

func (s *site) signOn(token string, csr []byte) (*x509.Certificate, error) {
	resp, err := s.SignOn(s.t.Context(), &apipb.SignOnRequest{Token: token, Csr: csr})
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(resp.Chain[0])
}

func TestTokenGivesOneShortLoginWithItsTeams(t *testing.T) {
	s := newSite(t)
	csr := s.newCSR()
	token := s.signToken(s.key, openid.Claims{"nonce": openid.NonceOf(csr, "")})
	_, err := s.signOn(token, s.newCSR())
	wantError(t, "with another key", err, call.Denied, "issued for a different key")

	cert, err := s.signOn(token, csr)
	noError(t, err)
	id, err := pki.IdentityOf(cert)
	noError(t, err)
	teams, life := policy.SubjectOf(id.Name, cert).Teams, time.Until(cert.NotAfter).Round(time.Hour)
	if id.String() != "operator/sso.ann" || fmt.Sprint(teams) != "[web]" || life != policy.DefaultLogin {
		t.Errorf("the login is %s in %v, for %s", id, teams, life)
	}

	_, err = s.signOn(token, csr)
	wantError(t, "a second time", err, call.Denied, "used before")
	_, err = s.signOn(s.signToken(s.key, openid.Claims{"sub": "2"}), s.newCSR())
	wantError(t, "another account with her name", err, call.Denied, "belongs to another account")
}

func TestOnlyRefusalsOfVerifiedTokensAreAudited(t *testing.T) {
	s := newSite(t)
	for _, tt := range []struct {
		name, token string
		code        call.Code
		says        string
		records     int64
	}{
		{"no token", "text", call.Invalid, "", 0},
		{"unknown issuer", s.signToken(s.key, openid.Claims{"iss": "https://a.invalid"}), call.Denied, "not in overlord", 0},
		{"forged", s.signToken(newKey(t), nil), call.Denied, "signature", 0},
		{"expired", s.signToken(s.key, openid.Claims{"exp": 1}), call.Denied, "expired", 0},
		{"no group", s.signToken(s.key, openid.Claims{"groups": "sales"}), call.Denied, "not in any group", 1},
		{"another client", s.signToken(s.key, openid.Claims{"aud": "wiki"}), call.Denied, "different audience", 1},
	} {
		before := s.Storage.LogSize()
		_, err := s.signOn(tt.token, s.newCSR())
		wantError(t, tt.name, err, tt.code, tt.says)
		if got := s.Storage.LogSize() - before; got != tt.records {
			t.Errorf("%s: %d audit records; want %d", tt.name, got, tt.records)
		}
	}
}

func TestLoginsThatWaitForAProviderAreLimited(t *testing.T) {
	s := newSite(t)
	waiting := s.setup.Load().issuers[s.provider.URL].waiting
	noError(t, waiting.Acquire(t.Context(), maxWaiting-1))
	for range 2 { // The first must give its place back.
		_, err := s.signOn(s.signToken(s.key, nil), s.newCSR())
		noError(t, err)
	}

	noError(t, waiting.Acquire(t.Context(), 1))
	_, err := s.signOn(s.signToken(s.key, nil), s.newCSR())
	wantError(t, "without a free place", err, call.Busy, "too many logins")
}

func TestOverlordThatIsNotReadyRefusesAndSaysSo(t *testing.T) {
	for _, tt := range []struct {
		says   string
		code   call.Code
		change func(s *site)
	}{
		{"no policy is in force", call.Denied, func(s *site) { s.access = access.New(coretest.Open(s.t), nil) }},
		{"log in at overlord/top", call.Denied, func(s *site) { s.Parent = &core.Parent{RootHost: "top"} }},
		{"the host with the root key", call.Unavailable, func(s *site) { s.Keys.Root = nil }},
	} {
		t.Run(tt.says, func(t *testing.T) {
			s := newSite(t)
			tt.change(s)
			_, err := s.signOn(s.signToken(s.key, nil), s.newCSR())
			wantError(t, "SignOn", err, tt.code, tt.says)
			_, err = s.Provider(t.Context(), new(apipb.ProviderRequest))
			wantError(t, "Provider", err, tt.code, tt.says)
			if n := s.Notices(); len(n) != 1 || !n[0].IsProblem() || !strings.Contains(n[0].Text, tt.says) {
				t.Errorf("the notices are %v", n)
			}
		})
	}
}

func TestReloadWithoutAProviderAdmitsNobody(t *testing.T) {
	s := newSite(t)
	noError(t, s.Configure(settings.SSOConfig{}))
	_, err := s.signOn(s.signToken(s.key, nil), s.newCSR())
	wantError(t, "SignOn", err, call.Denied, "single sign-on is not configured")
	if notices := s.Notices(); len(notices) > 0 {
		t.Errorf("the notices are %v", notices)
	}
}

func TestProviderThatCannotBeAskedIsAProblem(t *testing.T) {
	s := newSite(t)
	if err := s.Refresh(t.Context()); err != nil || s.Notices()[0].IsProblem() {
		t.Errorf("with a provider that answers: %v, %v", err, s.Notices())
	}

	noError(t, s.Configure(settings.SSOConfig{Issuer: s.provider.URL + "/gone", ClientID: "dominion"}))
	if err := s.Refresh(t.Context()); err == nil || !s.Notices()[0].IsProblem() {
		t.Errorf("with a wrong path: %v, %v", err, s.Notices())
	}
}

func TestOnlyANewChallengeAdmitsABackdatedTokenAfterARestore(t *testing.T) {
	s := newSite(t)
	askChallenge := func() string {
		resp, err := s.Provider(t.Context(), new(apipb.ProviderRequest))
		noError(t, err)
		return resp.Challenge
	}
	before := askChallenge()
	restored := time.Now()
	s.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = restored })
	after := askChallenge()

	csr, backdated := s.newCSR(), restored.Add(-5*time.Minute)
	for _, tt := range []struct {
		name, nonce string
		issued      time.Time
		refusal     string
	}{
		{"the new challenge", openid.NonceOf(csr, after), backdated, ""},
		{"the old challenge", openid.NonceOf(csr, before), backdated, "before the last restore"},
		{"a released client", openid.NonceOf(csr, ""), backdated, "before the last restore"},
		{"a device code", "", backdated, "wait that long"},
		{"another key", openid.NonceOf(s.newCSR(), after), backdated, "different key"},
		{"only the challenge", "." + after, backdated, "different key"},
		{"the old challenge with a new date", openid.NonceOf(csr, before), restored, ""},
	} {
		token := s.signToken(s.key, openid.Claims{"nonce": tt.nonce, "iat": tt.issued.Unix()})
		_, err := s.signOn(token, csr)
		if tt.refusal != "" {
			wantError(t, tt.name, err, call.Denied, tt.refusal)
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		_, err = s.signOn(token, csr)
		wantError(t, tt.name+", again", err, call.Denied, "used before")
	}
}

func TestLDAPNameWithoutATeamIsAProblem(t *testing.T) {
	s := newSite(t)
	noError(t, s.Configure(settings.SSOConfig{Issuer: s.provider.URL, Groups: []config.Phrase{"CN=ops,OU=g"}}))
	if n := s.Notices(); len(n) != 2 || !n[1].IsProblem() || !strings.Contains(n[1].Text, "TEAM=CN=ops,OU=g") {
		t.Errorf("the notices are %v", n)
	}
}
