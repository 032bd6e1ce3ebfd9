package openid

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"dominion/api/apipb"
)

// NonceOf returns the nonce that ties a token to one certificate request, and to the overlord's challenge, if any.
func NonceOf(csr []byte, challenge string) string {
	sum := sha256.Sum256(csr)
	nonce := base64.RawURLEncoding.EncodeToString(sum[:])
	if challenge == "" {
		return nonce
	}
	return nonce + "." + challenge
}

// SplitNonce returns the nonce without its challenge, and the challenge.
func SplitNonce(nonce string) (ofRequest, challenge string) {
	ofRequest, challenge, _ = strings.Cut(nonce, ".")
	return ofRequest, challenge
}

// Tokens are what the overlord gets for a login.
type Tokens struct {
	ID     string
	Access string // Access is empty unless the overlord wants it.
}

// Login gets a person's ID token from a provider.
type Login struct {
	config oauth2.Config
	client *http.Client
	port   uint32

	sharesAccess bool
}

// NewLogin asks the provider for its addresses.
func NewLogin(ctx context.Context, at *apipb.ProviderResponse) (*Login, error) {
	l := &Login{client: newClient(at.GetAuthorities), port: at.RedirectPort, sharesAccess: at.WantsAccessToken}
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, l.client), at.Issuer)
	var offer struct {
		Scopes      []string `json:"scopes_supported"`
		AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	}
	if err == nil {
		err = cmp.Or(p.Claims(&offer), CheckURL(p.Endpoint().AuthURL))
	}
	if err != nil {
		return nil, fmt.Errorf("query the identity provider %s: %.300v", at.Issuer, err)
	}
	l.config = oauth2.Config{
		ClientID: at.ClientId, ClientSecret: at.ClientSecret, Endpoint: p.Endpoint(),
		Scopes: append([]string{"openid"}, at.Scopes...),
	}
	l.config.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	if at.ClientSecret != "" && !slices.Contains(offer.AuthMethods, "client_secret_post") {
		l.config.Endpoint.AuthStyle = oauth2.AuthStyleInHeader // Every provider must take this (RFC 6749, 2.3.1).
	}
	for _, scope := range []string{"profile", "email", "groups"} {
		if len(at.Scopes) == 0 && slices.Contains(offer.Scopes, scope) {
			l.config.Scopes = append(l.config.Scopes, scope)
		}
	}
	return l, nil
}

// ByDevice has the person confirm a code on any other computer (RFC 8628).
func (l *Login) ByDevice(ctx context.Context, show func(link, code string)) (Tokens, error) {
	if l.config.Endpoint.DeviceAuthURL == "" {
		return Tokens{}, errors.New("the identity provider does not support login by device code; omit --device")
	}
	// Keycloak demands PKCE here too, if the client has it at all.
	ctx, verifier := oidc.ClientContext(ctx, l.client), oauth2.GenerateVerifier()
	grant, err := retryWithBasic(&l.config, func() (*oauth2.DeviceAuthResponse, error) {
		return l.askDeviceCode(ctx, oauth2.S256ChallengeOption(verifier))
	})
	if err != nil {
		return l.takeTokens(ctx, nil, err)
	}
	show(cmp.Or(grant.VerificationURIComplete, grant.VerificationURI), grant.UserCode)
	token, err := retryWithBasic(&l.config, func() (*oauth2.Token, error) {
		return l.config.DeviceAccessToken(ctx, grant, oauth2.VerifierOption(verifier))
	})
	return l.takeTokens(ctx, token, err)
}

// retryWithBasic asks again with the secret in the header, if the provider has refused it in the form. A provider lists
// all its methods, but may hold each client to the one that was registered, by default Basic. The form comes first so
// that a client which is registered for it never has a failed attempt. Package oauth2's own detection does not do
// here: it takes a pending device code for a refusal.
func retryWithBasic[T any](c *oauth2.Config, ask func() (T, error)) (T, error) {
	answer, err := ask()
	if !isClientRefused(err) || c.ClientSecret == "" || c.Endpoint.AuthStyle == oauth2.AuthStyleInHeader {
		return answer, err
	}
	c.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
	return ask()
}

func isClientRefused(err error) bool {
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	return ok && refusal.ErrorCode == "invalid_client"
}

// askDeviceCode adds the client's secret, which RFC 8628 demands here too, and package oauth2 leaves out.
func (l *Login) askDeviceCode(
	ctx context.Context, options ...oauth2.AuthCodeOption,
) (*oauth2.DeviceAuthResponse, error) {
	client := *l.client
	if l.config.Endpoint.AuthStyle == oauth2.AuthStyleInHeader {
		client.Transport = basicTransport{client.Transport, &l.config}
	} else if l.config.ClientSecret != "" {
		options = append(options, oauth2.SetAuthURLParam("client_secret", l.config.ClientSecret))
	}
	return l.config.DeviceAuth(oidc.ClientContext(ctx, &client), options...)
}

// basicTransport puts a client's id and secret into the header of each request.
type basicTransport struct {
	next   http.RoundTripper
	config *oauth2.Config
}

// RoundTrip implements http.RoundTripper.
func (t basicTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(url.QueryEscape(t.config.ClientID), url.QueryEscape(t.config.ClientSecret))
	return t.next.RoundTrip(r)
}

// ByBrowser has the person log in on this computer, with PKCE and a redirect to loopback (RFC 8252).
func (l *Login) ByBrowser(ctx context.Context, nonce string, show func(link string)) (Tokens, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", l.port))
	if err != nil {
		return Tokens{}, fmt.Errorf("listen for the browser's redirect: %w; stop the other login, or add --device", err)
	}
	l.config.RedirectURL = "http://" + ln.Addr().String() + "/callback"
	state, verifier := rand.Text(), oauth2.GenerateVerifier()
	answers := make(chan url.Values, 1) // Only the first answer counts.
	server := &http.Server{Handler: handleCallback(state, answers), ReadHeaderTimeout: answerTime}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) }) // Close ends it.
	defer serving.Wait()
	defer server.Close()
	show(l.config.AuthCodeURL(state, oidc.Nonce(nonce), oauth2.S256ChallengeOption(verifier)))
	select {
	case <-ctx.Done():
		return Tokens{}, context.Cause(ctx)
	case answer := <-answers:
		if answer.Has("error") {
			return l.takeTokens(ctx, nil, errors.New(answer.Get("error")+" "+answer.Get("error_description")))
		}
		token, err := retryWithBasic(&l.config, func() (*oauth2.Token, error) {
			return l.config.Exchange(oidc.ClientContext(ctx, l.client), answer.Get("code"),
				oauth2.VerifierOption(verifier))
		})
		return l.takeTokens(ctx, token, err)
	}
}

func handleCallback(state string, answers chan<- url.Values) http.HandlerFunc {
	const page = "Dominion has received the response. Close this page; your terminal shows the result.\n"
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/callback" || r.URL.Query().Get("state") != state {
			http.Error(w, "This response does not belong to the login in your terminal.", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(page)))
		_, _ = w.Write([]byte(page)) // The login needs no page.
		_ = http.NewResponseController(w).Flush()
		select {
		case answers <- r.URL.Query():
		default:
		}
	}
}

func (l *Login) takeTokens(ctx context.Context, token *oauth2.Token, err error) (Tokens, error) {
	if err != nil {
		advice := ""
		if isClientRefused(err) {
			advice = "; see client_id and client_secret in overlord.yaml"
		}
		return Tokens{}, cmp.Or(context.Cause(ctx),
			fmt.Errorf("the login at the identity provider failed: %.300v%s", err, advice))
	}

	id, _ := token.Extra("id_token").(string)
	switch {
	case id == "":
		return Tokens{}, errors.New("the identity provider returned no ID token; allow the openid scope for its client")
	case l.sharesAccess:
		return Tokens{ID: id, Access: token.AccessToken}, nil
	}
	return Tokens{ID: id}, nil
}
