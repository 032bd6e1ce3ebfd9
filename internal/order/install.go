package order

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/client"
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
