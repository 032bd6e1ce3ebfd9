package rosters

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
	"dominion/module"
)

var errNoRoster = errors.New("no roster is in force, or you may not see it; see: dominion roster status")

func (a *app) rosterCmd() *cobra.Command {
	return cli.ParentCommand("roster", "Make machines obey only your people's ssh keys",
		`A machine with a roster obeys only the people in it, and only a quorum of its
keepers can change it. So root on the overlord's host commands nothing there.

Each person needs a login, and her ssh key in ssh-agent, in ~/.ssh, or in the
file that DOMINION_SSH_KEY names. Orders are typed as before.`,
		`  # Begin a roster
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
		Use: "adopt TARGET", Short: "Give machines their first roster",
		Long: `From then on these machines obey only the roster, and later versions reach them
by themselves. Only root on a machine can undo it. A machine adopts nothing unless
this very order passes the roster. Machines on which it does not are left out,
and the exit status is 3.`,
		Example: `  # Try one machine first
  dominion roster adopt '*' --canary 1,100%

  # Include the machines below sub-overlords, and wait for those that are away
  dominion roster adopt '*' --delegate --wait-for 7d --async`,
		Args: cli.Args(1, 1, "a target"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		r := order.Request{Target: words[0], Method: roster.MethodAdopt}
		if err := cmp.Or(which.Set(cmd, &r.Options), how.Set(cmd, &r.Options)); err != nil {
			return err
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		o.HasFixedTimeout = true
		defer o.TellTooOld()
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
		return "", errors.New("only one of the roster's people can give it to machines; use her login, on her computer")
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
		return document.Marshal(map[string]any{"version": module.Bytes(v.Encode()), "digest": v.Digest})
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
	cmd.Flags().BoolVar(&wantsDraft, "draft", false, "show the version that waits for signatures")
	cmd.Flags().StringVar(&dir, "save", "", "write the text, its signatures and allowed_signers into the new `DIR`")
	return cmd
}

const fleetFlagHelp = "take the roster with this `ID`, if you remember several"

func (a *app) rosterPublishCmd() *cobra.Command {
	var fleet string
	cmd := &cobra.Command{
		Use: "publish", Short: "Give an overlord the versions that you remember",
		Long: `Your computer keeps each version that it has seen. Publish them after a restore
from a backup that is older than the roster.`,
		Example: `  # Bring the roster back
  dominion roster publish`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			v, err := conn.PublishRoster(ctx, fleet)
			if v == nil {
				return cmp.Or(err, errNoRoster)
			}
			a.Note("that is the newest version that you have seen; roster status at another overlord learns a later one")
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
		Long: `With a login, you believe the next roster that the overlord shows. As root on the
overlord's host, you remove the overlord's copy. Machines keep theirs. Yours is
only renamed, to known_rosters/forgotten-ID beside the logins.`,
		Example: `  # Begin anew after the quorum was lost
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
			return a.Text("%s has forgotten the roster; machines keep theirs\n", where)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return cmd
}
