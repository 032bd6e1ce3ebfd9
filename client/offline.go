package client

import (
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// leaveOutOffline moves machines from r.Names to r.Offline: with Options.Connected all offline ones, and otherwise the
// offline ephemeral ones of an order that the operator has not named.
func (c *Client) leaveOutOffline(r *Resolved, method string, resp *apipb.ResolveResponse) error {
	switch {
	case c.opt.Connected && r.plan.live:
		return call.Errorf(call.Invalid, "--connected can be used only with orders")
	case resp.GetOffline() == "", !c.opt.Connected && (method == "" || c.opt.Narrow):
		return nil
	}

	offline, err := expand(resp.GetOffline())
	if err != nil {
		return err
	}
	if !c.opt.Connected {
		noMembers := func(string) ([]string, bool) { return nil, true }
		spelled, _ := c.expr.Resolve(target.Env{Group: noMembers}) // Only a group could be missing.
		offline = nameset.Subtract(offline, spelled.Unknown)
	}

	online := nameset.Subtract(r.Names, offline)
	r.Names, r.Offline = online, slices.Clip(nameset.Subtract(r.Names, online))
	return nil
}

func errAllOffline(asked string, r Resolved) error {
	return call.Errorf(call.NoMatch, "all machines that match %s are offline: %s; %s",
		asked, phrase.FoldedNames(r.Offline), strings.Join(append([]string{"nothing was sent"}, r.Hints...), "; "))
}
