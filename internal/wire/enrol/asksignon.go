package enrol

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/answer"
	"dominion/internal/wire/hosturl"
)

// TokenSource gets an ID token for a certificate request. It adds the access token only if the overlord wants it.
type TokenSource func(ctx context.Context, at *apipb.ProviderResponse, csr []byte) (id, access string, _ error)

// AskBySignOn exchanges an ID token for an operator's certificate. Of the options it uses the address, the pin, the key
// and the dialer. With a zero life the overlord chooses.
func AskBySignOn(ctx context.Context, o Options, life time.Duration, source TokenSource) (*Granted, error) {
	o.Identity = pki.Identity{Role: pki.Operator, Name: SignOnName}
	a, hc, err := newAsker(o)
	if err != nil {
		return nil, err
	}
	hc.Timeout = askTime
	host, provider, err := findProvider(ctx, hc, o.Address)
	if err != nil {
		return nil, fmt.Errorf("ask %s for its single sign-on provider: %w", o.Address, err)
	}
	token, accessToken, err := source(ctx, provider, a.request.Csr)
	if err != nil {
		return nil, err
	}
	resp, err := host.SignOn(ctx, &apipb.SignOnRequest{
		Csr: a.request.Csr, Token: token, AccessToken: accessToken, LifeMs: uint64(life.Milliseconds()),
	})
	if err != nil {
		return nil, fromPeer(ctx, err)
	}
	if v, err := a.trust.VerifyRaw(resp.Chain, time.Time{}); err == nil && pki.IsSignOn(v.Leaf) {
		a.Identity.Name = v.Identity.Name
	}
	return a.finish(resp)
}

// findProvider returns the first host that can grant a login.
func findProvider(
	ctx context.Context, hc *http.Client, addresses string,
) (_ apipbconnect.SignOnServiceClient, _ *apipb.ProviderResponse, all error) {
	for address := range strings.SplitSeq(addresses, ",") {
		host := apipbconnect.NewSignOnServiceClient(hc, hosturl.HTTPS(address),
			connect.WithReadMaxBytes(maxResponse), connect.WithInterceptors(new(answer.Checker)))
		resp, err := host.Provider(ctx, &apipb.ProviderRequest{})
		if err == nil {
			return host, resp, nil
		}
		all = errors.Join(all, fromPeer(ctx, err))
	}
	return nil, nil, all
}
