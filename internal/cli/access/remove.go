package access

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/frommemory"
)

// RemoveCmd fills in a command that revokes a name, then calls rest to remove everything else.
func RemoveCmd(a *cli.App, cmd *cobra.Command, role pki.Role, rest func(context.Context, *client.Conn, string, *apipb.RevokeCertResponse) error) *cobra.Command {
	req, dry := &apipb.RevokeCertRequest{Role: string(role), Forget: true}, false
	cmd.Use, cmd.Args = "remove NAME", cli.Args(1, 1, "one name")
	cmd.Flags().StringVar(&req.Reason, "reason", "removed", "record `TEXT` in the revocation list and the audit log")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would be revoked or cancelled")
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		name, err := input.Name(words[0])
		if err != nil {
			return cli.Usagef("%v", err)
		}
		awaitActiveHost(ctx, a, conn)
		if role == pki.Minion {
			known, err := conn.Fleet.Minions(frommemory.With(ctx), &apipb.MinionsRequest{Target: name})
			if err != nil {
				return err
			}
			if slices.ContainsFunc(known.GetMinions(), (*apipb.Minion).GetOverlord) {
				req.Role = string(pki.Overlord)
			}
			if slices.ContainsFunc(known.GetMinions(), (*apipb.Minion).GetConnected) && !dry {
				if err := confirmOnline(ctx, a, cmd, name); err != nil {
					return err
				}
			}
		}
		if req.Name = name; dry {
			req.Name, req.DryRunName = "", name
		}
		skipped := listSkippedCleanup(ctx, conn, req.Role, name)
		resp, err := conn.Admin.RevokeCert(ctx, req)
		if call.CodeOf(err) == call.NoMatch { // It ends with a line for a site, which no hint may follow.
			return cli.ExitWith(cli.ExitNoMatch, call.DetailOf(err))
		}
		if err != nil {
			return err
		}
		if err := showRevocation(a, conn, name, dry, resp, skipped); err != nil {
			return err
		}
		if role == pki.Operator {
			defer noteRosterKey(ctx, a, conn, name)
		}
		if dry {
			return nil
		}
		return cmp.Or(rest(ctx, conn, name, resp), exitIfUnreached(dry, resp))
	})
	return cmd
}

// confirmOnline asks a person before a machine is removed that is in use, because only a login on it can undo that.
func confirmOnline(ctx context.Context, a *cli.App, cmd *cobra.Command, name string) error {
	isConfirmed, _ := cmd.Flags().GetBool("yes") // Not every command has the flag.
	canAsk := a.InTerm && a.ErrTerm
	if isConfirmed || cmd.Flags().Changed("yes-count") || !canAsk {
		return nil
	}
	return a.AskYes(ctx, name+" is online. Lock it out, so that it has to enrol again?", "")
}

func (a *app) operatorRemoveCmd() *cobra.Command {
	return RemoveCmd(a.App, &cobra.Command{
		Short: "Remove an operator permanently",
		Long: `Remove revokes the operator's keys and tokens, cancels the operator's running
jobs, and stops the schedules and monitoring rules that the operator signed. It
lists them, each with the command that takes it over. It does not edit the
policy file.`,
		Example: `  # Preview what would be revoked or cancelled
  dominion operator remove alice --dry-run
  # Remove the operator
  dominion operator remove alice`,
	}, pki.Operator, func(ctx context.Context, conn *client.Conn, name string, ended *apipb.RevokeCertResponse) (failed error) {
		for _, job := range ended.GetJobs() {
			if _, err := conn.Fleet.Cancel(ctx, &apipb.CancelRequest{Job: job}); err == nil {
				a.Note("cancelled job %s", job)
			} else if call.CodeOf(err) != call.NotFound {
				failed = errors.Join(failed, err)
			}
		}
		a.Note("removed operator %s; delete the policy lines for that name before the name is reused", name)
		return failed
	})
}

// noteRosterKey warns that the removal of an operator leaves that person in the roster.
func noteRosterKey(ctx context.Context, a *cli.App, conn *client.Conn, name string) {
	if v, _ := conn.Roster(ctx); v != nil && v.Has(name) { // It is only advice.
		a.Note("the ssh key of %s is still valid in the roster, and so are its earlier approvals; remove it with: "+
			"dominion roster edit", name)
	}
}
