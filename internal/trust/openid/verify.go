package openid

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/time/rate"
)

// How often a provider is asked. A key that it has withdrawn counts no longer than refreshEvery.
const (
	refreshEvery = 5 * time.Minute
	retryEvery   = 15 * time.Second
	askEvery     = 200 * time.Millisecond // Anybody can send a token with an unknown key, which costs a request.
)

// Issuer verifies the tokens of one provider. It is safe for concurrent use.
type Issuer struct {
	url    string
	client *http.Client

	mu       sync.Mutex
	verifier *oidc.IDTokenVerifier // It is nil before the first answer.
	userInfo string                // userInfo is the URL of that endpoint, if the provider has one.
	problem  error
	asked    time.Time
}

// NewIssuer makes no request yet. authorities returns PEM, which may be empty.
func NewIssuer(url string, authorities func() []byte) *Issuer {
	client := newClient(authorities)
	client.Transport = pacedTransport{client.Transport, rate.NewLimiter(rate.Every(askEvery), 5)}
	return &Issuer{url: url, client: client}
}

type pacedTransport struct {
	next http.RoundTripper
	pace *rate.Limiter
}

// RoundTrip implements http.RoundTripper.
func (t pacedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := t.pace.Wait(r.Context()); err != nil {
		return nil, err
	}
	return t.next.RoundTrip(r)
}

// Problem returns why the last question to the provider has failed, or nil.
func (i *Issuer) Problem() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.problem
}

// Refresh asks the provider again if that is due.
func (i *Issuer) Refresh(ctx context.Context) {
	i.mu.Lock()
	age := time.Since(i.asked)
	isDue := age > refreshEvery || i.problem != nil && age > retryEvery
	i.mu.Unlock()
	if isDue {
		_, _ = i.discover(ctx) // Problem has the error.
	}
}

func (i *Issuer) discover(ctx context.Context) (*oidc.IDTokenVerifier, error) {
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, i.client), i.url)
	i.mu.Lock()
	defer i.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("cannot query the identity provider %s: %.300v", i.url, err)
	} else {
		i.verifier = p.VerifierContext(oidc.ClientContext(ctx, i.client), &oidc.Config{SkipClientIDCheck: true})
		i.userInfo = p.UserInfoEndpoint()
	}
	if ctx.Err() == nil {
		i.problem, i.asked = err, time.Now()
	}
	return i.verifier, err
}

// Token is a token whose issuer, signature and times are verified. Its user checks the audience.
type Token struct {
	*oidc.IDToken
	Claims Claims
	// Digest covers the decoded claims, since the text and the signature of one token can be written in several ways.
	Digest [sha256.Size]byte
}

// Verify fetches the provider's keys again if none fits.
func (i *Issuer) Verify(ctx context.Context, token string) (t Token, err error) {
	i.mu.Lock()
	verifier := i.verifier
	i.mu.Unlock()
	if verifier == nil {
		if verifier, err = i.discover(ctx); err != nil {
			return t, err
		}
	}
	if t.IDToken, err = verifier.Verify(ctx, token); err != nil {
		return t, err
	}
	var payload json.RawMessage
	if err := t.IDToken.Claims(&payload); err != nil {
		return t, err
	}
	t.Digest = sha256.Sum256(payload)
	t.Claims, err = parseClaims(payload)
	return t, err
}
