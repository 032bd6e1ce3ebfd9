package openid

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// AskUserInfo returns the claims that the provider has about the subject of t, which Verify has returned. The access
// token goes only to the endpoint that the provider has published, and no error contains it.
//
// The access token must fit at_hash, if t has that claim. Otherwise it may have been issued to another client.
func (i *Issuer) AskUserInfo(ctx context.Context, t Token, accessToken string) (Claims, error) {
	i.mu.Lock()
	endpoint := i.userInfo
	i.mu.Unlock()
	switch {
	case endpoint == "":
		return nil, errors.New("the provider has no UserInfo endpoint")
	case len(accessToken) > MaxToken:
		return nil, errors.New("the access token is larger than 64 KiB")
	case t.AccessTokenHash != "" && t.VerifyAccessToken(accessToken) != nil:
		return nil, errors.New("the access token was not issued with this ID token")
	}

	body, err := i.fetchAsBearer(ctx, endpoint, accessToken)
	if err != nil {
		return nil, err
	}
	claims, err := parseClaims(body)
	if err != nil {
		return nil, errors.New("the response is not a JSON object; configure the provider not to sign or encrypt it")
	}
	if subject, _ := claims["sub"].(string); subject == "" || subject != t.Subject {
		return nil, errors.New("the response is for a different account than the ID token")
	}
	return claims, nil
}

// fetchAsBearer follows no redirect. It quotes nothing of a refusal, because some providers repeat the token there.
func (i *Issuer) fetchAsBearer(ctx context.Context, url, accessToken string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+accessToken)
	request.Header.Set("Accept", "application/json")

	client := *i.client
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	resp, err := client.Do(request)
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), accessToken, "***")) // It may quote a malformed answer.
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the provider returned HTTP status %d", resp.StatusCode)
	}
	return io.ReadAll(resp.Body) // The transport limits the size.
}
