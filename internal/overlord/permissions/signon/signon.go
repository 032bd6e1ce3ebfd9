// Package signon decides who gets a certificate for a token of OpenID Connect. Only a login waits for a provider.
package signon

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
)

const (
	// MaxRequest limits the bytes of a request.
	MaxRequest = 3 * openid.MaxToken

	maxWaiting  = 64 // So many logins may wait for one provider.
	runnerLogin = time.Hour
)

var errCrowded = call.Errorf(call.Busy, "too many logins are waiting for the provider; try again")

// Service serves dominion.v1.SignOnService.
type Service struct {
	*core.Core
	access *access.Control
	setup  atomic.Pointer[setup]
	salt   string // salt makes the challenge unpredictable, and hides the time of a restore in it.
}

// setup is a configuration in force.
type setup struct {
	settings.SSOConfig
	authorities func() []byte // authorities is nil before Configure.
	issuers     map[string]issuer
}

type issuer struct {
	*openid.Issuer
	waiting *semaphore.Weighted
}

// New returns a Service that admits nobody until Configure.
func New(co *core.Core, ac *access.Control) *Service {
	s := &Service{Core: co, access: ac, salt: rand.Text()}
	s.setup.Store(new(setup))
	return s
}

// Configure puts a checked configuration in force.
func (s *Service) Configure(c settings.SSOConfig) error {
	authorities, err := openid.FollowAuthorities(c.CAFile)
	if err != nil {
		return err
	}
	next := &setup{c, authorities, make(map[string]issuer)}
	for _, r := range append([]settings.Runner{{Issuer: c.Issuer}}, c.Runners...) {
		if r.Issuer != "" {
			next.issuers[r.Issuer] = issuer{openid.NewIssuer(r.Issuer, authorities), semaphore.NewWeighted(maxWaiting)}
		}
	}
	s.setup.Store(next)
	return nil
}

// Refresh asks the providers that are due. It returns the problems that last.
func (s *Service) Refresh(ctx context.Context) (err error) {
	for _, i := range s.setup.Load().issuers {
		i.Refresh(ctx)
		err = errors.Join(err, i.Problem())
	}
	return err
}

// EmptyTeams warns of a team of the policy that nobody can be in. A sub-overlord does not know the teams of logins.
func (s *Service) EmptyTeams() []string {
	if s.Parent != nil {
		return nil
	}
	return s.access.Policy().EmptyTeams(s.setup.Load().ListTeams())
}

// FindMistakes describes the likely mistakes of the configuration in force.
func (s *Service) FindMistakes() []string { return s.setup.Load().FindMistakes() }

// Notices says whether people can log in.
func (s *Service) Notices() (out []*apipb.Notice) {
	c := s.setup.Load()
	if err := s.checkReady(c); err != nil && c.IsOn() {
		return []*apipb.Notice{{Subject: "sso", Level: apipb.NoticeWarning, Text: call.DetailOf(err)}}
	}
	for _, url := range slices.Sorted(maps.Keys(c.issuers)) {
		n := &apipb.Notice{Subject: "sso", Level: apipb.NoticeInfo, Text: url}
		if c.issuers[url].Problem() != nil { // The error has port numbers, and each new text would be a new alert.
			n.Level, n.Text = apipb.NoticeWarning, url+" cannot be queried, so new logins may fail; the overlord's "+
				"log says why"
		}
		out = append(out, n)
	}
	for _, text := range c.FindMistakes() {
		out = append(out, &apipb.Notice{Subject: "sso", Level: apipb.NoticeWarning, Text: text})
	}
	return out
}

func (s *Service) checkReady(c *setup) error {
	switch {
	case s.Parent != nil:
		return call.Errorf(call.Denied, "this is a sub-overlord; log in at overlord/%s", s.Parent.RootHost)
	case !c.IsOn():
		return call.Errorf(call.Denied, "single sign-on is not configured on this overlord; set the key sso in "+
			"overlord.yaml")
	case s.access.Policy().Digest() == "":
		return call.Errorf(call.Denied, "single sign-on is refused while no policy is in force; see: dominion help policy")
	case s.Keys.Root == nil:
		return call.Errorf(call.Unavailable, "logins are unavailable until the host with the root key is active again")
	}
	return nil
}

// Provider implements SignOnServiceHandler.
func (s *Service) Provider(context.Context, *apipb.ProviderRequest) (*apipb.ProviderResponse, error) {
	c := s.setup.Load()
	if err := s.checkReady(c); err != nil {
		return nil, err
	}
	return &apipb.ProviderResponse{
		Issuer: c.Issuer, ClientId: c.ClientID, Scopes: c.Scopes, RedirectPort: uint32(c.RedirectPort),
		Authorities: c.authorities(), ClientSecret: c.ClientSecret, WantsAccessToken: c.UserInfo,
		Challenge: s.makeChallenge(),
	}, nil
}

// SignOn implements SignOnServiceHandler.
func (s *Service) SignOn(ctx context.Context, r *apipb.SignOnRequest) (*apipb.EnrolResponse, error) {
	c, p := s.setup.Load(), s.access.Policy()
	if err := s.checkReady(c); err != nil {
		return nil, err
	}
	token, err := c.verify(ctx, r.Token)
	if err != nil { // Anybody can cause this, so it stays off the audit log.
		if more, ok := s.access.LogLimit.Take(); ok {
			s.Log.Warn("login refused", "from", caller.PeerAddress(ctx), "error", err, "not_told_before", more)
		}
		return nil, err
	}
	login, err := c.identify(ctx, token, r.AccessToken)
	login.CSR, login.From = r.Csr, caller.PeerAddress(ctx)
	var chain [][]byte
	if err = cmp.Or(err, s.checkFresh(token, login.CSR), chooseLife(p, &login, r.LifeMs)); err == nil {
		chain, err = s.Registrar.SignOn(ctx, login)
	}
	if err != nil {
		stranger := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: enrol.SignOnName}}
		s.access.AuditDenied(ctx, stranger, "login", cmp.Or(login.Name, token.Subject),
			call.DetailOf(err)+"; from "+login.From)
		return nil, err
	}
	return &apipb.EnrolResponse{State: apipb.EnrolResponse_GRANTED, Chain: chain}, nil
}

// verify asks only a provider of the configuration.
func (c *setup) verify(ctx context.Context, text string) (token openid.Token, _ error) {
	claims, err := openid.Peek(text)
	if err != nil {
		return token, call.Errorf(call.Invalid, "%v", err)
	}
	i, ok := c.issuers[claims.Text("iss")]
	if !ok {
		return token, call.Errorf(call.Denied, "the token's issuer %.200q is not in overlord.yaml", claims.Text("iss"))
	}
	if !i.waiting.TryAcquire(1) {
		return token, errCrowded
	}
	defer i.waiting.Release(1)
	if token, err = i.Verify(ctx, text); err != nil {
		return token, call.Errorf(call.Denied, "the token was not accepted: %.400v", err)
	}
	return token, nil
}

// makeChallenge returns a text that nobody knew before the last restore. It also changes with each start.
func (s *Service) makeChallenge() string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Append(nil, s.salt, s.Storage.RestoredAt().UnixMilli())))
}

// checkFresh refuses a token whose use a restore may have forgotten. The current challenge in its nonce proves that it
// is newer, whatever date the provider has given it.
func (s *Service) checkFresh(token openid.Token, csr []byte) error {
	ofRequest, challenge := openid.SplitNonce(token.Nonce)
	restored := s.Storage.RestoredAt().Truncate(time.Second)
	switch {
	case token.Nonce != "" && ofRequest != openid.NonceOf(csr, ""):
		return call.Errorf(call.Denied, "the token was issued for a different key")
	case challenge != s.makeChallenge() && token.IssuedAt.Before(restored):
		return call.Errorf(call.Denied, "the token was issued before the last restore, and may already have been "+
			"used; get a new one. Entra ID backdates its tokens by 5 minutes: wait that long after a restore, or "+
			"log in without --device")
	}
	return nil
}

// chooseLife replaces the usual life of a login by the one that was asked for, if the policy allows that.
func chooseLife(p *policy.Policy, login *enrol.Login, askedMs uint64) error {
	longest := p.LongestLogin(policy.Subject{Name: login.Name, Teams: login.Teams, SignedOn: true}, login.Life)
	if askedMs > uint64(longest.Milliseconds()) {
		return call.Errorf(call.Denied, "%s may log in for at most %s; to allow longer logins, add a line with the "+
			"key login to the policy",
			login.Name, phrase.Duration(longest))
	}
	login.Life = cmp.Or(time.Duration(askedMs)*time.Millisecond, min(login.Life, longest))
	return nil
}
