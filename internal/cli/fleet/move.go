package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/deploy/install"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/module"
)

func (a *app) moveCmd() *cobra.Command {
	var how jobview.OrderFlags
	cmd := &cobra.Command{
		Use:   "move ADDRESS [TARGET]",
		Short: "Announce a new overlord address to machines and operators",
		Long: `Move tells the overlord's machines and sub-overlords that the overlord will also
be at ADDRESS. Run it while the old address still works. If the overlord has
several hosts, separate their addresses by commas.

Each machine tries the new address, and reports whether the overlord already
answers there. A machine keeps the old address until it has connected at the new
one.

Operators' logins learn the new address with their next command, and install
lines include it. If you pass TARGET, only those machines are told, and logins
are not.

Machines in maintenance are told too. To include machines that are offline, add
--wait-for. dominion status lists each machine that has not yet confirmed the
address.

An agent follows the move that was signed last. It saves the address in the file
"moved" of its state directory, which overrides "overlords" in minion.yaml. To
undo that, delete the file or remove the old address from minion.yaml, and
restart the agent.

The overlord keeps announcing the address of the last move, so run this command
also if you later change the address by hand. To move a sub-overlord, send the
command to it with --overlord and --context.`,
		Example: `  # See which machines can reach the new address
  dominion move dc2.example.org --dry-run
  # Tell everybody, also machines that return within a week
  dominion move dc2.example.org --wait-for 7d --async`,
		Args: cli.Args(1, 2, "the overlord's new address, and at most one target"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) (err error) {
		addresses := strings.Split(words[0], ",")
		for i, text := range addresses {
			if addresses[i], err = install.ParseAddress(text, client.DefaultPort); err != nil {
				return cli.Usagef("%v", err)
			}
		}
		r := order.Request{Target: append(words, "*")[1], Method: "agent.move", SkipHints: true}
		if err := how.Set(cmd, &r.Options); err != nil {
			return err
		}
		if r.Options.Delegate {
			return cli.Usagef("machines below a sub-overlord connect only to that sub-overlord, so they cannot be " +
				"moved from here; to move a sub-overlord, send this command to it directly")
		}
		r.Options.DuringMaintenance = true
		r.Options.Direct = true
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		return a.followMove(ctx, cmd, o, words, strings.Join(addresses, ","))
	})
	how.Register(cmd)
	for _, name := range []string{"delegate", "map", "during-maintenance", "connected"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
	return cmd
}

// followMove gives the order to the overlord's own machines, and shows its job. Without a target, the machines of
// sites need nothing: their sites are told.
func (a *app) followMove(
	ctx context.Context, cmd *cobra.Command, o *jobview.Ordering, words []string, address string,
) error {
	if len(words) == 1 {
		return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) { return sendMove(ctx, o, address, true) })
	}

	check := cli.SiteCheck{
		Command: cmd, Subject: "the connection", Target: words[1], Words: cli.ReplaceWord(words, 1),
		Caution: "a site's machines connect only to that site, so specify an address of the site; to send an order " +
			"there, you need a login, --overlord and --context",
	}
	var verdict error // It waits until the job of the own machines is shown.
	err := o.Follow(ctx, func(ctx context.Context) (out order.Outcome, _ error) {
		isSent := false
		verdict = a.RunOwnPart(ctx, o.Sender.Conn, check, func(own string) (err error) {
			o.Request.Target = own
			out, err = sendMove(ctx, o, address, false)
			isSent = err == nil
			return err
		})
		if isSent {
			return out, nil
		}
		return out, verdict
	})
	if errors.As(verdict, new(*client.WaitingError)) { // Follow has shown the request for an approval.
		return err
	}
	return cmp.Or(err, verdict)
}

// reportMissingHosts objects to fewer addresses than the overlord has hosts. Machines give up all others.
func reportMissingHosts(ctx context.Context, addresses, hosts []string) {
	if len(nameset.Sort(addresses)) < len(hosts) {
		mistake.Report(ctx, fmt.Sprintf("the overlord has %d hosts (%s), and machines would not follow a failover to "+
			"a host that is not listed; specify an address for each host, separated by commas",
			len(hosts), strings.Join(hosts, ",")))
	}
}

// sendMove gives the order. With logins it announces the address, unless the order was not confirmed or not accepted.
func sendMove(ctx context.Context, o *jobview.Ordering, address string, logins bool) (none order.Outcome, _ error) {
	conn := o.Sender.Conn
	announce := func(dryRun bool) (err error) {
		if logins {
			ask := &apipb.AnnounceAddressRequest{Address: address, DryRun: dryRun}
			_, err = conn.Moves.AnnounceAddress(ctx, ask)
		}
		return err
	}
	status, err := conn.Fleet.Status(ctx, new(apipb.StatusRequest))
	if err == nil {
		err = announce(true)
	}
	if err != nil {
		return none, err
	}
	reportMissingHosts(ctx, strings.Split(address, ","), status.GetHosts())
	o.Request.Arguments = func(module.Schema) ([]byte, error) {
		return callargs.Encode(map[string]any{"overlord": status.GetName(), "addresses": strings.Split(address, ",")})
	}
	out, err := o.Send(ctx)
	if err != nil || out.IsDryRun || !logins {
		return out, err
	}
	if err := announce(false); err != nil {
		out.Job.Close()
		return none, cli.ExitWith(cli.ExitFailed,
			"the new address is being sent to the machines, but could not be announced to operators' logins; repeat "+
				"the command: "+err.Error())
	}
	// Any request lets this operator's own login learn the address.
	_, _ = conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	o.View.Tell("each operator's login gets the new address with its next command; after that, move the overlord")
	return out, nil
}
