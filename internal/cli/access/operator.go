package access

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
)

func (a *app) operatorCmd() *cobra.Command {
	return cli.ParentCommand("operator", "Manage the people and programs that give orders",
		`An operator signs every order with a personal key. operator add creates a token,
and the operator uses it with dominion login.`,
		`  # Create a token for alice
  dominion operator add alice > alice.token
  # List the operators
  dominion operator list`,
		a.operatorAddCmd(), a.operatorListCmd(), a.operatorRemoveCmd(), a.operatorAdmitCmd())
}

func (a *app) operatorAddCmd() *cobra.Command {
	var life time.Duration
	var only string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Create a login token for an operator",
		Long: `Add prints a login token. The token is not stored, so you see it only once. On
the operator's own computer, run:
  dominion login --overlord HOST:51235 --pin PIN --token-file FILE NAME

--only METHOD creates a restricted login for a program, such as a CI job. That
login may call only METHOD, and sees only its own jobs. The restriction becomes
part of the operator's name, so the program logs in as NAME.only.METHOD.`,
		Example: `  # Create a token for alice
  dominion operator add alice > alice.token
  # Create one for a program that may only reload services
  dominion operator add ci --ttl 24h --only service.reload`,
		Args: cli.Args(1, 1, "the operator's name"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		name, err := input.Name(words[0])
		if err != nil {
			return cli.Usagef("%q is not a valid operator name: use letters, digits, hyphens and dots", words[0])
		}
		if cmd.Flags().Changed("only") {
			if _, err := conn.Schema(ctx, only); err != nil {
				return err
			}
			name = policy.LimitedName(name, only)
			a.Note("dominion operator add: the name to log in with is %s", name)
		}
		ms, err := cli.LifeMs(life)
		if err != nil {
			return err
		}
		resp, err := conn.Admin.AddOperator(ctx, &apipb.AddOperatorRequest{Name: name, LifeMs: ms})
		if err != nil {
			return err
		}
		return a.newToken(resp.GetToken(), resp.GetInfo())
	})
	cmd.Flags().StringVar(&only, "only", "", "allow this operator to call only `METHOD`")
	cli.TTLFlag(cmd, &life, time.Hour)
	return cmd
}

func (a *app) operatorListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"show"},
		Short: "List the operators' certificates", Example: `  # List them as JSON
  dominion operator list -o json`,
		Args: cli.Args(0, 1, "at most one operator name"), ValidArgsFunction: a.CompleteOperator,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			resp, err := conn.Admin.Operators(ctx, &apipb.OperatorsRequest{})
			if err != nil {
				return err
			}
			var docs []document.Cert
			for _, c := range resp.GetOperators() {
				docs = append(docs, document.CertOf(c))
			}
			docs, err = cli.KeepNamed("operator", docs, words, func(c document.Cert) string { return c.Name })
			if err != nil {
				return err
			}
			return a.listCerts("operators", docs)
		}),
	}
}

func (a *app) operatorAdmitCmd() *cobra.Command {
	req := new(apipb.ReadmitRequest)
	cmd := &cobra.Command{
		Use: "admit NAME", Short: "Let a revoked operator use single sign-on again",
		Long: `An operator who was revoked or removed cannot log in by single sign-on, even if
the provider still accepts the account. Admit lifts that ban. Certificates that
were revoked stay revoked, so the operator must log in again.`,
		Example: `  # Let alice log in again
  dominion operator admit sso.alice
  # The same, after her account at the provider was deleted and recreated
  dominion operator admit --unbind sso.alice`,
		Args: cli.Args(1, 1, "the operator's name"), ValidArgsFunction: a.CompleteOperator,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req.Operator = strings.TrimPrefix(words[0], "operator/")
			if _, err := conn.Access.Readmit(ctx, req); err != nil {
				return err
			}
			if a.Output != cli.OutText {
				return a.Document(map[string]any{"admitted": req.Operator, "unbound": req.Unbind})
			}
			return a.Text("%s may log in again\n", req.Operator)
		}),
	}
	cmd.Flags().BoolVar(&req.Unbind, "unbind", false, "unlink the name from its account at the sign-on provider; "+
		"the next account that logs in under this name gets the name and its jobs")
	return cmd
}
