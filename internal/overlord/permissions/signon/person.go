package signon

import (
	"context"
	"sync"

	"dominion/call"
	"dominion/internal/trust/openid"
)

const (
	emailClaim    = "email"
	verifiedClaim = "email_verified"
)

// person gives the claims of somebody whose ID token is verified, and is for our client.
type person struct {
	token    openid.Claims
	userInfo func() (openid.Claims, error) // userInfo asks the provider once. It is nil without the key userinfo.
}

// source is a set of claims, with its name for messages.
type source struct {
	openid.Claims
	name string
}

func (c *setup) newPerson(ctx context.Context, t openid.Token, accessToken string) person {
	p := person{token: t.Claims}
	if c.UserInfo {
		p.userInfo = sync.OnceValues(func() (openid.Claims, error) { return c.askUserInfo(ctx, t, accessToken) })
	}
	return p
}

// findSource returns the ID token if that has the claim, and otherwise UserInfo. With UserInfo, an address counts only
// if its own source calls it verified. Else a person could hide that it is not, by her choice of scopes.
func (p person) findSource(claim string) (from source, err error) {
	from = source{p.token, "the ID token"}
	if p.userInfo == nil {
		return from, nil
	}

	isAddress := claim == emailClaim
	if !from.Has(claim) || isAddress && !from.Has(verifiedClaim) {
		from.name = "UserInfo"
		if from.Claims, err = p.userInfo(); err != nil {
			return from, err
		}
	}
	if isAddress && from.Has(claim) && from.Text(verifiedClaim) != "true" {
		return from, refuseAddress(from.Text(claim))
	}
	return from, nil
}

// suggestKeys names the keys that can supply a missing claim. key is the one that names the claim.
func (p person) suggestKeys(key string) string {
	if p.userInfo == nil {
		return key + ", scopes and userinfo in overlord.yaml"
	}
	return key + " and scopes in overlord.yaml"
}

func refuseAddress(address string) error {
	return call.Errorf(call.Denied, "the provider has not verified the address %.100q; it must send %s: true, which "+
		"Authentik does not do by default, or overlord.yaml must name another claim", address, verifiedClaim)
}

// askUserInfo demands at_hash by default. Only that claim shows that the access token is for our client, and a provider
// may give a person other groups or another name for each client.
func (c *setup) askUserInfo(ctx context.Context, t openid.Token, accessToken string) (openid.Claims, error) {
	switch {
	case accessToken == "":
		return nil, call.Errorf(call.Denied, "the ID token is missing claims, and UserInfo requires an access "+
			"token; log in without --token-file or DOMINION_TOKEN")
	case t.AccessTokenHash == "" && !c.UserInfoAnyClient:
		return nil, call.Errorf(call.Denied, "the ID token has no at_hash, so the access token for UserInfo may be "+
			"another application's; see userinfo_any_client in overlord.yaml")
	}

	i := c.issuers[c.Issuer]
	if !i.waiting.TryAcquire(1) {
		return nil, errCrowded
	}
	defer i.waiting.Release(1)
	claims, err := i.AskUserInfo(ctx, t, accessToken)
	if err != nil {
		return nil, call.Errorf(call.Denied, "query the provider's UserInfo endpoint: %.400v", err)
	}
	return claims, nil
}
