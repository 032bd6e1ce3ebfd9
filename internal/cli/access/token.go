package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
)

func (a *app) tokenCmd() *cobra.Command {
	return cli.ParentCommand("token", "Manage the tokens with which machines enrol",
		`A join token lets machines enrol without waiting for dominion cert sign. Give
the token to a machine in a file (dominion setup minion --token-file), or use
the install line: a shell command that contains a token, and installs and enrols
the agent.`,
		`  # Let ten web servers enrol within an hour
  dominion token create --name 'web*' --uses 10 --ttl 1h --to token
  # Print the install line, which adds machines
  dominion token create --install
  # List the tokens
  dominion token list
  # Revoke one
  dominion token revoke 1a2b3c4d`,
		a.tokenCreateCmd(), a.tokenListCmd(), a.tokenRevokeCmd())
}

// newToken prints a token alone on standard output.
func (a *app) newToken(secret string, info *apipb.Token) error {
	if a.Output != cli.OutText {
		return a.Document(document.TokenOf(secret, info))
	}
	return a.Text("%s\n", secret)
}

func (a *app) tokenListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list [ID]", Aliases: []string{"show"}, Short: "List the tokens", Example: `  # List them as JSON
  dominion token list -o json`,
		Args: cli.Args(0, 1, "at most one token id"),
		RunE: a.WithOwnStore(func(ctx context.Context, conn *client.Conn, words []string) error {
			resp, err := conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
			if err != nil {
				return err
			}
			var docs []document.Token
			for _, t := range resp.GetTokens() {
				docs = append(docs, document.TokenOf("", t))
			}
			docs, err = cli.KeepNamed("token", docs, words, func(t document.Token) string { return t.ID })
			if err != nil {
				return err
			}
			return cli.List(a.App, "tokens", docs, []string{"ID", "NAME", "ROLE", "USED", "EXPIRES", "BY", "NOTE"}, tokenRow)
		}),
	}
}

func tokenRow(t document.Token) []string {
	expires := ""
	if t.Expires != nil {
		expires = phrase.Stamp(t.Expires.UnixMilli())
	}
	var notes []string
	if t.LostRight != "" {
		notes = append(notes, "refused: "+t.LostRight)
	}
	if t.Replace {
		notes = append(notes, "replaces")
	}
	if t.Ephemeral != "" {
		notes = append(notes, "ephemeral "+t.Ephemeral+", pool "+t.Pool)
	}
	if len(t.Networks) > 0 {
		notes = append(notes, "from "+strings.Join(t.Networks, ", "))
	}
	return []string{t.ID, cli.ShortTarget(t.Name), t.Role, fmt.Sprintf("%d of %d", t.Used, t.Uses), expires, t.CreatedBy, strings.Join(notes, "; ")}
}

func (a *app) tokenRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Aliases: []string{"remove"},
		Short: "Revoke a token", Long: "Revoke makes a token invalid. Machines that enrolled with it stay enrolled.",
		Example: `  # Revoke a token by its id
  dominion token revoke 1a2b3c4d`,
		Args: cli.Args(1, 1, "a token id, as shown by token list"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			_, err := conn.Admin.RevokeToken(ctx, &apipb.RevokeTokenRequest{Id: words[0]})
			return err
		}),
	}
}
