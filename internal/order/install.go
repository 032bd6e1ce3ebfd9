package order

import (
	"cmp"
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/install"
)

// The defaults of a token in an install line.
const (
	InstallUses = 100
	InstallLife = 24 * time.Hour
)

// InstallTokens lists the tokens of an overlord that serves the install script.
func InstallTokens(ctx context.Context, conn *client.Conn) (*apipb.TokensResponse, error) {
	resp, err := conn.Admin.Tokens(ctx, connect.NewRequest(&apipb.TokensRequest{}))
	if err != nil {
		return nil, err
	}
	if resp.Msg.GetInstall() == nil {
		return nil, errors.New("the running overlord is too old for an install line; upgrade and restart it")
	}
	return resp.Msg, nil
}

// Invite returns the invitation with a token. If the fleet has a roster, new machines obey it from their first order
// on.
func Invite(ctx context.Context, conn *client.Conn, token string, where *apipb.Install) (install.Invitation, error) {
	invitation, err := install.NewInvitation(token, where.GetKeyPin(), where.GetHosts())
	v, unread := conn.Roster(ctx)
	if v != nil {
		invitation = invitation.Under(v.Digest)
	}
	return invitation, cmp.Or(err, unread)
}
