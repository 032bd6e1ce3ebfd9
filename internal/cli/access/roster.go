package access

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/trust/roster"
	"dominion/internal/work/callargs"
	"dominion/module"
)

var errNoRoster = errors.New("no roster is in force, or you may not see it; see: dominion roster status")

func (a *app) rosterCmd() *cobra.Command {
	return cli.ParentCommand("roster", "Make machines accept only orders signed with trusted ssh keys",
		`The roster is a signed list of people and their ssh keys. A machine that has a
roster obeys only orders that one of these people has signed. Only a quorum of
the roster's keepers (the people who sign the roster itself) can change it. So
even root on the overlord's host cannot give orders to such a machine.

Each person needs a login and an ssh key. The key must be in ssh-agent, in
~/.ssh, or in the file that DOMINION_SSH_KEY names. You type orders as usual,
and the command signs them with that key.`,
		`  # Create a roster
  dominion roster init --keeper alice=a.pub --keeper bob=b.pub --keeper safe=s.pub

  # Sign it as the second keeper
  dominion roster sign

  # Give it to the machines
  dominion roster adopt '*' --canary 1,100%`,
		a.rosterInitCmd(), a.rosterEditCmd(), a.rosterSignCmd(), a.rosterAdoptCmd(), a.rosterStatusCmd(),
		a.rosterShowCmd(), a.rosterMoveCmd(), a.rosterPublishCmd(), a.rosterForgetCmd())
}

func (a *app) rosterAdoptCmd() *cobra.Command {
	var how jobview.OrderFlags
	var which cli.TargetFlags
	cmd := &cobra.Command{
		Use: "adopt TARGET", Short: "Install the roster on machines that have none",
		Long: `Adopt installs the roster on the machines of TARGET. From then on they obey only
the roster, and they receive its later versions automatically. Only root on a
machine can remove that machine's roster.

The roster must itself allow you to give this order (agent.adopt) on each
machine. Machines where it does not are skipped, and the exit status is then 3.`,
		Example: `  # Try one machine first
  dominion roster adopt '*' --canary 1,100%

  # Include the machines below sub-overlords, and wait for those that are offline
  dominion roster adopt '*' --delegate --wait-for 7d --async`,
		Args: cli.Args(1, 1, "a target"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		r := order.Request{Target: words[0], Method: roster.MethodAdopt}
		if err := cmp.Or(which.Set(cmd, &r.Options), how.Set(cmd, &r.Options)); err != nil {
			return err
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		var barred string
		err := o.Follow(ctx, func(ctx context.Context) (out order.Outcome, err error) {
			barred, err = prepareAdoption(ctx, o)
			switch {
			case err != nil && barred != "": // They were the only machines.
				return out, cli.QuietExit(cli.ExitIncomplete)
			case err != nil:
				return out, err
			}
			return o.Send(ctx)
		})
		if barred != "" {
			o.View.Tell("%s", barred)
			return cmp.Or(err, cli.QuietExit(cli.ExitIncomplete))
		}
		return err
	})
	which.Register(cmd)
	how.Register(cmd)
	how.Stages.Register(cmd)
	return cmd
}

// prepareAdoption completes the request. It describes the machines that cannot get the roster, or returns "".
func prepareAdoption(ctx context.Context, o *jobview.Ordering) (barred string, _ error) {
	conn := o.Sender.Conn
	v, err := conn.Roster(ctx)
	switch {
	case err != nil:
		return "", err
	case v == nil:
		return "", errNoRoster
	case !v.Has(conn.Login().Operator):
		return "", errors.New("only a person who is listed in the roster can install it on machines; " +
			"run this with such a person's login, on that person's computer")
	}
	unsigned, err := listUnsignedWork(ctx, conn)
	if err != nil {
		return "", err
	}
	o.View.Tell("version %d (%s)", v.Serial, roster.Shorten(v.Digest))
	for _, text := range unsigned {
		o.View.Tell("%s", text)
	}
	o.Request.Arguments = func(module.Schema) ([]byte, error) {
		return callargs.Encode(map[string]any{"version": module.Bytes(v.Encode()), "digest": v.Digest})
	}
	return o.Sender.NarrowAdoption(ctx, &o.Request, v)
}

func (a *app) rosterShowCmd() *cobra.Command {
	var wantsDraft bool
	var dir string
	cmd := &cobra.Command{
		Use: "show", Aliases: []string{"list"},
		Short: "Print the roster, or its draft",
		Example: `  # Print the text that a keeper signs offline
  dominion roster show --draft > roster.yaml

  # Save the files that ssh-keygen -Y verify needs
  dominion roster show --save proof`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			v, draft, err := conn.RosterDraft(ctx)
			switch {
			case err != nil:
				return err
			case wantsDraft && draft == nil:
				return errNoDraft
			case !wantsDraft && v == nil:
				return errNoRoster
			}
			var previous *client.Roster
			if wantsDraft {
				previous, v = v, draft
			}
			switch doc := document.RosterOf(previous, v); {
			case dir != "":
				return v.Export(dir, "roster.yaml", v.Text, v.SignedBy(v.Roster))
			case a.Output != cli.OutText:
				doc.Text = string(v.Text)
				return a.Document(doc)
			}
			return a.Write(v.Text) // A roster has only printable characters, and a signature needs its exact bytes.
		}),
	}
	cmd.Flags().BoolVar(&wantsDraft, "draft", false, "show the draft that is waiting for signatures")
	cmd.Flags().StringVar(&dir, "save", "", "write the text, its signatures and allowed_signers into the new `DIR`")
	return cmd
}

const fleetFlagHelp = "use the roster with this `ID`, if this computer has saved the rosters of several fleets"

func (a *app) rosterPublishCmd() *cobra.Command {
	var fleet string
	cmd := &cobra.Command{
		Use: "publish", Short: "Send the overlord the roster versions saved on this computer",
		Long: `Your computer saves each version of the roster that it has seen. Publish sends
these versions to the overlord. Use it after the overlord was restored from a
backup that predates the newest versions.`,
		Example: `  # Bring the roster back
  dominion roster publish`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			v, err := conn.PublishRoster(ctx, fleet)
			if v == nil {
				return cmp.Or(err, errNoRoster)
			}
			a.Note("this is the newest version that this computer has seen; if another overlord has a later one, " +
				"run roster status there to fetch it")
			return a.reportVersion(nil, v)
		}),
	}
	cmd.Flags().StringVar(&fleet, "fleet", "", fleetFlagHelp)
	return cmd
}

func (a *app) rosterForgetCmd() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "forget", Short: "Remove the roster from your computer, or from the overlord",
		Long: `What forget removes depends on how you run it.

With a login, it removes the roster that your computer has saved. Your computer
then trusts the next roster that the overlord shows it. The saved copy is not
deleted, but renamed to known_rosters/forgotten-ID in the directory of your
logins.

As root on the overlord's host, it removes the overlord's copy of the roster.

In both cases the machines keep their roster.`,
		Example: `  # Start over after too many keepers have lost their keys
  sudo dominion roster forget`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) (err error) {
			where := map[bool]string{true: "the overlord", false: "this computer"}[conn.Local()]
			if !yes {
				err = a.AskYes(ctx, "Remove the roster from "+where+"?", "add --yes")
			}
			if err == nil {
				err = conn.ForgetRoster(ctx)
			}
			if err != nil {
				return err
			} else if a.Output != cli.OutText {
				return a.Document(map[string]string{"forgotten_by": where})
			}
			return a.Text("%s has forgotten the roster; the machines keep their copies\n", where)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}
