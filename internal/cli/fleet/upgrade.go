package fleet

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/front/order"
)

const upgradeLong = `Upgrade brings the agents of TARGET to the version of this command. It sends the
Linux programs from this command's own package, or those given with --program.
The signed order contains the SHA-256 of each program, so an overlord cannot
substitute another.

Each agent waits for its other jobs to finish, and then starts the new program
on trial. The agent installs the new program once that program has connected to
the overlord. It keeps the old program if the new one crashes, or has no session
for 2 minutes although an overlord is active.

If a terminal or tunnel is still open after --wait-idle, the upgrade fails on
that machine. With --end-streams, the agent closes terminals and tunnels
instead.

Agents that already run the program are not changed. Sub-overlords are skipped;
upgrade each on its own host. With stages, offline machines are left out, and
named. dominion status shows the versions.

` + cli.TargetHelp + `

` + jobview.RolloutHelp

func (a *app) upgradeCmd() *cobra.Command {
	var (
		flags jobview.JobFlags
		how   jobview.OrderFlags
		u     order.Upgrade
		files []string
	)
	cmd := &cobra.Command{
		Use: "upgrade TARGET", Short: "Upgrade the agents of machines", Long: upgradeLong,
		Example: `  # Show which agents would change
  dominion upgrade '*' --dry-run
  # One machine first, then a tenth, then all. A failure stops the rollout
  dominion upgrade '*' --canary 1,10%,100% --pause 1m
  # Give open terminals and tunnels a minute, then close them
  dominion upgrade '*' --wait-idle 1m --end-streams
  # Send another version, from an unpacked tar.gz
  dominion upgrade '@web' --program dominion-1.2.0-linux-amd64/`,
		Args: cli.Args(1, 1, "a target"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err = cmp.Or(err, how.Set(cmd, &opt)); err != nil {
			return err
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, order.Request{Target: words[0], Options: opt})
		u.Sender = &o.Sender
		u.Request = o.Request
		if err := a.checkUpgrade(cmd, &u, files); err != nil {
			return err
		}
		return o.Follow(ctx, u.Send)
	})
	flags.Register(cmd, "time limit for each machine, a `DURATION` (default: --wait-idle plus 25m)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	fl := cmd.Flags()
	fl.StringArrayVar(&files, "program", nil,
		"send this `FILE` instead; ARCHITECTURE=FILE and the directory of an unpacked package also work; may be repeated")
	fl.DurationVar(&u.Patience.Wait, "wait-idle", 5*time.Minute,
		"fail a machine if its other jobs are still running after this `DURATION`")
	fl.BoolVar(&u.Patience.EndStreams, "end-streams", false,
		"close terminals and tunnels that are still open after --wait-idle")
	return cmd
}

// checkUpgrade validates the flags and finds the programs.
func (a *app) checkUpgrade(cmd *cobra.Command, u *order.Upgrade, files []string) error {
	if u.Patience.Wait < 0 || u.Patience.Wait > 24*time.Hour {
		return cli.Usagef("--wait-idle %s: expected a duration from 0 to 24h", u.Patience.Wait)
	}
	u.Programs = upgrade.Programs{}
	for _, word := range files {
		if err := u.Programs.Add(word); err != nil {
			return cli.Usagef("--program %s: %v", word, err)
		}
	}
	if len(files) > 0 {
		return nil
	}
	var outdated []string
	if u.Programs, outdated = order.OwnPrograms(a.Program.Version); len(outdated) > 0 {
		a.Note("%s: these programs are not sent, because their version differs from this command's: %s",
			cmd.CommandPath(), strings.Join(outdated, ", "))
	}
	if len(u.Programs) == 0 {
		return cli.Usagef("this installation of Dominion includes no Linux binary to send; specify one with " +
			"--program FILE")
	}
	return nil
}
