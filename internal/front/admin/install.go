package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/deploy/install"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
)

// The defaults of a token in an install line.
const (
	InstallUses = 100
	InstallLife = 24 * time.Hour
)

// Token is a new join token.
type Token struct {
	Secret string
	Info   *apipb.Token
	// Where and Invitation are set only for an install line.
	Where      *apipb.Install
	Invitation install.Invitation
}

// CreateToken creates a join token. With wantsLine it also returns the invitation, and where machines connect.
func CreateToken(ctx context.Context, conn *client.Conn, r *apipb.CreateTokenRequest, wantsLine bool) (Token, error) {
	var t Token
	if wantsLine {
		all, err := conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
		if err != nil {
			return t, err
		}
		t.Where = all.GetInstall()
	}

	callCtx, info := connect.NewClientContext(ctx)
	resp, err := conn.Admin.CreateToken(callCtx, r)
	if err != nil {
		return t, err
	}
	t.Secret, t.Info = resp.GetToken(), resp.GetInfo()
	if wantsLine {
		t.Invitation, err = Invite(ctx, conn, t.Secret, t.Where, info.ResponseHeader())
	}
	return t, err
}

// Invite returns the invitation with a token. If the fleet has a roster, new machines obey it from their first order
// on. made is the header of the response that brought the token, and may be nil.
func Invite(
	ctx context.Context, conn *client.Conn, token string, where *apipb.Install, made http.Header,
) (install.Invitation, error) {
	digest, err := findRosterDigest(ctx, conn, made)
	if err != nil {
		return install.Invitation{}, err
	}
	invitation, err := install.NewInvitation(token, where.GetKeyPin(), where.GetHosts())
	return invitation.Under(digest), err
}

// findRosterDigest prefers the version that this user has verified. It returns "" only for a fleet without a roster.
func findRosterDigest(ctx context.Context, conn *client.Conn, made http.Header) (string, error) {
	v, err := conn.Roster(ctx)
	if err != nil {
		return "", err
	}
	if v != nil {
		return v.Digest, nil
	}

	_, served := conn.ServedRoster()
	digest := made.Get(install.RosterHeader)
	if (served == roster.Hidden || digest != "") && pki.CheckPin(digest) != nil {
		return "", errors.New("the fleet has a roster that you may not read, and the overlord did not report its " +
			"digest, so new machines would be unprotected; ask a person in the roster for the install line")
	}
	return digest, nil
}

// DescribeInstallLine returns two lines about the limits of an install line.
func DescribeInstallLine(t *apipb.Token, where *apipb.Install) string {
	return fmt.Sprintf("Keep it secret: it can add %s named '%s' until %s.\nThe machines must be able to reach %s "+
		"over TCP.",
		phrase.Plural(int(t.GetUses()-t.GetUsed()), "machine"), ui.Shorten(t.GetName(), 40),
		phrase.Stamp(t.GetExpiresMs()), strings.Join(where.GetHosts(), " and "))
}
