package access

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/wire/enrol"
)

// settleEphemeral fills in the terms of an ephemeral token that the flags leave open.
func (c *tokenCreate) settleEphemeral(ctx context.Context, conn *client.Conn, given func(flag string) bool) error {
	switch {
	case !given("ephemeral") && !given("succeeds"):
		return nil
	case given("ephemeral") && c.ephemeral < time.Millisecond:
		return cli.Usagef("--ephemeral %s: specify how long a machine may be offline, such as 15m", c.ephemeral)
	case given("succeeds") && c.req.Succeeds == "":
		return cli.Usagef("--succeeds requires a token id; list the tokens with: dominion token list")
	}

	c.req.EphemeralMs = uint64(c.ephemeral.Milliseconds())
	if !given("uses") {
		c.req.Uses = enrol.MaxTokenUses
	}
	if !given("ttl") {
		c.life = enrol.MaxTokenLife
	}
	if !given("succeeds") {
		return nil
	}
	return c.inheritTerms(ctx, conn, given)
}

// inheritTerms takes from the token that the new one succeeds what the flags do not say.
func (c *tokenCreate) inheritTerms(ctx context.Context, conn *client.Conn, given func(flag string) bool) error {
	resp, err := conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
	if err != nil {
		return err
	}
	all := slices.Concat(resp.GetTokens(), resp.GetFormer())
	at := slices.IndexFunc(all, func(t *apipb.Token) bool { return t.GetId() == c.req.Succeeds && t.GetEphemeralMs() > 0 })
	if at < 0 {
		return call.Errorf(call.NotFound, "no ephemeral token has the id %.20q; see: dominion token list", c.req.Succeeds)
	}

	former := all[at]
	if former.GetName() == "" && !given("name") {
		return cli.Usagef("the settings of token %s were lost in a restore; specify --name and any labels and "+
			"networks again",
			former.GetId())
	}
	if !given("ttl") {
		c.life = min(c.life, time.Duration(former.GetExpiresMs()-former.GetCreatedMs())*time.Millisecond)
	}
	if (c.line || c.cloudInit) && c.proxy == (cli.ProxyFlags{}) {
		c.a.Note("The proxy is not copied from the old token. If the old install line used one, repeat this command " +
			"with --proxy.")
	}
	if !given("ephemeral") {
		c.req.EphemeralMs = former.GetEphemeralMs()
	}
	if !given("name") {
		c.req.Name = former.GetName()
	}
	if !given("uses") {
		c.req.Uses = former.GetUses()
	}
	if !given("network") {
		c.req.Networks = former.GetNetworks()
	}
	if !given("label") {
		for key, value := range former.GetLabels() {
			c.labels = append(c.labels, key+"="+value)
		}
	}
	return nil
}
