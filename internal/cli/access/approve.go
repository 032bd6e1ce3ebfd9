package access

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
)

// idLength counts the characters of a digest that are printed. An overlord could match fewer.
const idLength = 16

// approveFlags are the flags of approve.
type approveFlags struct {
	a              *app
	cmd            *cobra.Command
	all, show, yes bool
	dir            string
}

func (a *app) approveCmd() *cobra.Command {
	f := approveFlags{a: a}
	cmd := &cobra.Command{
		Use: "approve [ID]", Short: "List the requests that need approval, or approve one",
		Long: `If the roster requires a second person (the two-person rule), an order waits
as a request until somebody else approves it.

With ID, approve shows all machines, arguments, scripts and files of that
request, secrets included, and asks whether you approve. It computes this view
on your computer from the bytes that you would sign, so the overlord cannot
falsify it.

Without ID, approve lists the open requests. That list comes from the overlord
and is not verified.`,
		Example: `  # List the open requests
  dominion approve

  # Read one, and approve it
  dominion approve 3fa9c1

  # Look at its large files first
  dominion approve 3fa9c1 --save request`,
		Args: cli.Args(0, 1, "at most one request id"), ValidArgsFunction: a.completeRequest, RunE: a.WithConn(f.run),
	}
	f.cmd = cmd
	fl := cmd.Flags()
	fl.BoolVar(&f.all, "all", false, "also list the closed requests of the last two days")
	fl.BoolVar(&f.show, "show", false, "only show the request")
	fl.StringVar(&f.dir, "save", "", "only show the request, and write its files and signatures into the new `DIR`")
	fl.BoolVar(&f.yes, "yes", false, "do not ask for confirmation; needs the full ID")
	cmd.MarkFlagsMutuallyExclusive("all", "show", "yes")
	cmd.MarkFlagsMutuallyExclusive("all", "save", "yes")
	return cmd
}

func isOver(r client.Request) bool {
	return r.State != roster.Waiting && (r.State != roster.Approved || r.Kind == roster.Schedule)
}

func (f *approveFlags) run(ctx context.Context, conn *client.Conn, words []string) error {
	if len(words) == 0 {
		return f.list(ctx, conn)
	} else if f.yes && len(words[0]) < idLength {
		return cli.Usagef("--yes needs all %d characters of the request id", idLength)
	}
	r, err := conn.Review(ctx, strings.ToLower(words[0]))
	if err == nil && f.dir != "" {
		err = r.Save(f.dir)
	}
	switch onlyShows := f.show || f.dir != ""; {
	case err != nil:
		return err
	case onlyShows && f.a.Output != cli.OutText:
		return f.a.Document(r)
	case onlyShows:
		return f.a.Text("%s", formatReview(r))
	}
	if err := r.CheckOpen(); err != nil {
		return err
	}
	if f.a.Note("%s", formatReview(r)); !f.yes {
		question := fmt.Sprintf("Approve all %d lines above (%s requested by %s)?",
			strings.Count(formatReview(r), "\n"), r.Kind,
			r.Author)
		if err := f.a.AskYes(ctx, question, "run: dominion approve --yes "+r.Digest); err != nil {
			return err
		}
	}
	out, err := f.a.NewActor(conn).ApproveRequest(ctx, r)
	return f.a.ShowOutcome(f.cmd, out, err)
}

func (f *approveFlags) list(ctx context.Context, conn *client.Conn) error {
	if f.show || f.yes || f.dir != "" {
		return cli.Usagef("a request id is required; list the requests with: dominion approve")
	}
	all, err := conn.Requests(ctx)
	if err != nil {
		return err
	} else if !f.all {
		all = slices.DeleteFunc(all, isOver)
	}
	return cli.List(f.a.App, "requests", all, []string{"ID", "STATE", "AUTHOR", "UNTIL", "FOR"}, func(r client.Request) []string {
		return []string{r.ID, r.State, r.Author, phrase.StampOf(&r.Expires), r.Summary}
	})
}

// formatReview marks each line of a file, so that none passes for a row.
func formatReview(r *client.Review) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%-11s %s\n", "request", r.Digest)
	for _, row := range r.Rows {
		fmt.Fprintf(&out, "%-11s %s\n", row.Name, row.Value)
		for _, line := range row.Lines {
			fmt.Fprintf(&out, "    | %s\n", line)
		}
	}
	if len(r.ApprovedBy) > 0 {
		fmt.Fprintf(&out, "approved by %s\n", strings.Join(r.ApprovedBy, ", "))
	}
	if r.State != roster.Waiting {
		fmt.Fprintf(&out, "%-11s %s: %s\n", r.State, r.Summary, r.Detail)
	}
	return out.String()
}

func (a *app) rejectCmd() (cmd *cobra.Command) {
	var reason string
	cmd = &cobra.Command{
		Use: "reject ID", Short: "Reject or withdraw a request, or revoke a temporary right",
		Example: `  # Reject a request, and give the reason
  dominion reject 3fa9c1 --reason 'not before the backup'`,
		Args: cli.Args(1, 1, "a request id"), ValidArgsFunction: a.completeRequest,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			out, err := a.NewActor(conn).RejectRequest(ctx, strings.ToLower(words[0]), reason)
			return a.ShowOutcome(cmd, out, err)
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "record `TEXT` as the reason, for the request's author and the audit log")
	return cmd
}

func (a *app) requestCmd() (cmd *cobra.Command) {
	var opt client.Options
	var length time.Duration
	var async bool
	cmd = &cobra.Command{
		Use: "request TARGET METHODS", Short: "Request temporary access, which a second person must approve",
		Long: `Request asks for just-in-time access: the right to call METHODS on TARGET for a
limited time. Once it is approved, your calls of those methods on those machines
need no further approval, whatever their arguments.

Terminals, tunnels and Ansible cannot wait for an approval. So if the roster
requires an approval for them, you must request this right first.

The time (--for) counts from now, not from the approval. TARGET may contain
names and patterns, but no groups.`,
		Example: `  # Open terminals on the databases for two hours
  dominion request 'db*' terminal.open --for 2h --comment 'ticket 123'`,
		Args: cli.Args(2, 2, "a target, and methods such as terminal.open or 'service.*'"), ValidArgsFunction: a.CompleteTarget,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			if async {
				opt.Approval = client.LeaveRequest
			}
			c, err := conn.Target(words[0], opt)
			if err != nil {
				return err
			}
			request, err := c.RequestRight(ctx, words[1], length)
			return a.ShowOutcome(cmd, admin.DescribeRequest(request), err)
		}),
	}
	cmd.Flags().DurationVar(&length, "for", time.Hour, "the right lasts for `DURATION`, at most 24h")
	cmd.Flags().StringVar(&opt.Comment, "comment", "", "`TEXT` for the approver, such as a ticket number")
	cmd.Flags().BoolVar(&async, "async", false, "do not wait for the approval")
	return cmd
}

func (a *app) completeRequest(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) (ids []string, _ error) {
		all, err := conn.Requests(ctx)
		for _, r := range slices.DeleteFunc(all, isOver) {
			ids = append(ids, r.ID+"\t"+r.Author+": "+r.Summary)
		}
		return ids, err
	})
}
