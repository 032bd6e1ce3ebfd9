package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/text/errkind"
)

// addArmedCountFlag adds the flag for sendConfirmed.
func addArmedCountFlag(cmd *cobra.Command, count *uint32) {
	cmd.Flags().Uint32Var(count, "yes-count", 0,
		"do not ask for confirmation if exactly `N` enrolled machines are set to be provisioned")
}

// sendConfirmed sends a request that may set enrolled machines to be provisioned. confirmed is that request's field.
// If the overlord wants their number, a user on a terminal types it, and the request is sent again.
func sendConfirmed[Req, Resp any](
	ctx context.Context, a *cli.App, send func(context.Context, Req) (Resp, error), req Req, confirmed *uint32,
) (Resp, error) {
	resp, err := send(errkind.Keep(ctx), req)
	names, isUnconfirmed := errkind.Find(err, errkind.Unconfirmed)
	mayAsk := a.InTerm && a.ErrTerm && *confirmed == 0
	if !isUnconfirmed || !mayAsk {
		return resp, err
	}

	a.Note("provision these enrolled machines at their next network boot, which may overwrite their disks: %s", names)
	if *confirmed, err = askCount(ctx, a, "machines"); err != nil {
		return resp, err
	}
	if *confirmed == 0 {
		return resp, errors.New("not confirmed; nothing was changed")
	}
	return send(ctx, req)
}

// askCount has the user type a number. Any other answer is 0.
func askCount(ctx context.Context, a *cli.App, what string) (uint32, error) {
	fmt.Fprintf(a.Stderr, "Type the number of %s to continue: ", what)
	line, err := cli.ReadTyped(ctx, int(a.Stdin.Fd()), cli.MaxTyped)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	count, _ := strconv.ParseUint(strings.TrimSpace(line), 10, 32) // After an error it matches no number of nodes.
	return uint32(count), nil
}
