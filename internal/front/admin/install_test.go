package admin

import (
	"context"
	"errors"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/client"
)

// tokenOverlord cannot say where machines connect, and counts the tokens that it creates.
type tokenOverlord struct {
	apipbconnect.AdminServiceClient
	created int
}

func (*tokenOverlord) Tokens(context.Context, *apipb.TokensRequest) (*apipb.TokensResponse, error) {
	return nil, errors.New("the store is down")
}

func (o *tokenOverlord) CreateToken(context.Context, *apipb.CreateTokenRequest) (*apipb.CreateTokenResponse, error) {
	o.created++
	return &apipb.CreateTokenResponse{Token: "secret"}, nil
}

func TestImpossibleInstallLineLeavesNoToken(t *testing.T) {
	overlord := new(tokenOverlord)
	conn, ask := &client.Conn{Admin: overlord}, &apipb.CreateTokenRequest{Name: "*"}
	if _, err := CreateToken(t.Context(), conn, ask, true); err == nil || overlord.created != 0 {
		t.Errorf("an install line gives %v and %d tokens; want an error and none", err, overlord.created)
	}
	if token, err := CreateToken(t.Context(), conn, ask, false); err != nil || token.Secret != "secret" {
		t.Errorf("a plain token = %q, %v", token.Secret, err)
	}
}
