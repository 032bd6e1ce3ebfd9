package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/machine/where"
	"dominion/internal/sys/retry"
	"dominion/internal/text/input"
	"dominion/internal/wire/session"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/module"
	"dominion/target"
)

// renameWait limits the wait for a renamed machine's first session.
const renameWait = time.Minute

func (a *app) minionsRenameCmd() *cobra.Command {
	var how jobview.OrderFlags
	cmd := &cobra.Command{
		Use:   "rename OLD NEW",
		Short: "Rename a machine, with its groups, labels and history",
		Long: `Rename orders a machine to take another name in Dominion, with a new key. The
machine keeps its groups, labels, maintenance, network-boot node, inventory and
history. The old name is removed once the machine has connected under the new
one. The host name in the operating system does not change.

You need the right agent.rename on both names. The rename is refused while
another order is waiting for the machine. If a policy or a dynamic group
contains the old name, you must change it yourself. The command lists the
schedules that will stop or start applying to the machine because of its new
name.

The new name must be unused at every level of the fleet. The agent ignores
"name" in minion.yaml from now on. It keeps its old log as log.before-JOB, and
audit verify --fleet compares only the new log. Open events are raised again
under the new name, and the hooks for signing and removing run. A later machine
with the old name needs a token with --replace.

dominion status reports a machine that is not back within a minute. It also
reports each schedule that no longer covers the machine, until you sign it again.`,
		Example: `  # Rename a machine
  dominion machines rename db1 db2
  # Rename one below a sub-overlord
  dominion machines rename --delegate app1 app7`,
		Args: cli.Args(2, 2, "the machine's current name and its new name"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) (err error) {
		for i, word := range words {
			if words[i], err = input.Name(word); err != nil {
				return cli.Usagef("%v", err)
			}
		}
		r := order.Request{Target: words[0], Method: session.OrderRename}
		r.Arguments = func(module.Schema) ([]byte, error) { return callargs.Encode(map[string]string{"name": words[1]}) }
		if err := how.Set(cmd, &r.Options); err != nil {
			return err
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		err = o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
			reportLiftedExclusions(ctx, o.Sender.Conn, words[0], words[1])
			tellAffectedSchedules(ctx, o, words[0], words[1])
			return o.Send(ctx)
		})
		if err != nil || how.Async || how.DryRun || words[0] == words[1] {
			return err
		}
		return awaitNewName(ctx, o, words[0], words[1])
	})
	how.Register(cmd)
	return cmd
}

// reportLiftedExclusions reports the live groups that leave a machine out by its old name, and would take the new one.
func reportLiftedExclusions(ctx context.Context, conn *client.Conn, old, renamed string) {
	resp, err := conn.Fleet.Groups(ctx, new(apipb.GroupsRequest))
	if err != nil { // The right to rename needs no right to read groups.
		return
	}
	matches := func(expr, name string) bool {
		parsed, err := target.Parse(expr)
		return err == nil && parsed.Matches(name)
	}

	for _, g := range resp.GetGroups() {
		isExcluded := !matches(g.GetLive(), old) && matches(strings.ReplaceAll(g.GetLive(), "!", ","), old)
		spared := where.ListSparedNames(g.GetWhere())
		isExcluded = isExcluded || slices.Contains(spared, old)
		if isExcluded && matches(g.GetLive(), renamed) && !slices.Contains(spared, renamed) {
			mistake.Report(ctx, fmt.Sprintf("the dynamic group %s excludes %s, but would include the machine under "+
				"the name %s; first set the group again so that it excludes both names, with --force",
				g.GetName(), old, renamed))
		}
	}
}

// awaitNewName returns when a machine has only its new name.
func awaitNewName(ctx context.Context, o *jobview.Ordering, old, name string) error {
	if err := o.Connect(ctx); err != nil {
		return err
	}
	defer o.Sender.Conn.Close()
	list := new(minionsView).listOwn
	if o.Request.Options.Delegate {
		list = new(minionsView).listTree
	}
	ctx, stop := context.WithTimeout(ctx, renameWait)
	defer stop()
	backoff := retry.Backoff{First: 100 * time.Millisecond, Most: 2 * time.Second}
	for backoff.Wait(ctx) == nil {
		found, err := list(ctx, o.Sender.Conn, &apipb.MinionsRequest{Target: old + "," + name})
		if err != nil || len(found.docs) != 1 || found.docs[0].Name != name || !found.docs[0].Connected {
			continue
		}
		// The rename is done. A parent that is late fails the command by apipb.UnconfirmedHeader.
		_, _ = o.Sender.Conn.Fleet.AwaitSettled(ctx, &apipb.AwaitSettledRequest{OnlyTop: true})
		o.View.Tell("%s is now %s", old, name)
		return nil
	}
	text := fmt.Sprintf("%s has accepted the new name %s, but the rename has not finished yet; see: dominion status",
		old, name)
	return cli.ExitWith(cli.ExitIncomplete, text)
}
