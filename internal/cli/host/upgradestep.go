package host

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/minion"
	"dominion/internal/minion/upgrader"
	"dominion/internal/sys/reload"
	"dominion/internal/text/config"
)

// upgradeStepCmd returns the commands that an upgrade runs on machines.
func (a *app) upgradeStepCmd() *cobra.Command {
	const example = "  dominion " + upgrade.StepCommand + " version"
	jobs := &cobra.Command{
		Use: "jobs DIR", Short: "List the jobs that a restart would kill", Hidden: true,
		Args:    cli.Args(1, 1, "an agent's state directory"),
		Example: "  dominion " + upgrade.StepCommand + " jobs /var/lib/dominion/minion", RunE: a.Action(a.listWork),
	}
	check := &cobra.Command{
		Use: "check UNIT", Short: "Fail if a service would not start with this program", Hidden: true,
		Args:    cli.Args(1, 1, "the unit of an agent or overlord"),
		Example: "  dominion " + upgrade.StepCommand + " check dominion-minion.service", RunE: a.Action(checkRestart),
	}
	cmd := cli.ParentCommand(upgrade.StepCommand, "Run a step of dominion upgrade", "An upgrade runs these commands on each machine.", example,
		&cobra.Command{
			Use: "version", Short: "Print only the version",
			Example: example, Hidden: true, Args: cli.Args(0, 0, "nothing"),
			RunE: a.Action(func(context.Context, *cobra.Command, []string) error { return a.Text("%s\n", a.Program.Version) }),
		}, jobs, check)
	cmd.Hidden = true
	return cmd
}

func (a *app) listWork(_ context.Context, _ *cobra.Command, words []string) error {
	jobs, err := upgrade.ListWork(words[0])
	if err != nil {
		return err
	}
	return a.Text("%s\n", jobs)
}

func checkRestart(ctx context.Context, _ *cobra.Command, words []string) error {
	if err := upgrade.CheckRestart(ctx, words[0]); err != nil {
		return cli.ExitWith(cli.ExitFailed, "warning: "+err.Error())
	}
	return nil
}

// runAgent runs the agent in its part of an upgrade, if it has one. configure reads the configuration.
func runAgent(ctx context.Context, a *cli.App, configure func() (minion.Config, error)) error {
	mode := a.Getenv(upgrade.Variable)
	upgrade.ReapInherited()
	for {
		if mode == "" {
			if stopped, err := watchUpgrade(ctx, a); stopped || err != nil {
				return err
			}
		}
		cfg, err := configure()
		if err != nil {
			return err
		}
		if mode == upgrade.ModeCheck {
			settings, err := minion.UpgradeSettings(cfg)
			if err != nil {
				return err
			}
			return json.NewEncoder(a.Stdout).Encode(settings)
		}
		cfg.Upgrades, cfg.Trial = true, strings.TrimPrefix(mode, upgrade.ModeTrial)
		if err := runMinion(ctx, a, cfg, configure); !errors.Is(err, upgrader.ErrUpgrade) {
			return err
		}
	}
}

// watchUpgrade runs the trial of a new program, if one is pending. It reports whether a signal ended it.
func watchUpgrade(ctx context.Context, a *cli.App) (stopped bool, err error) {
	self, unknown := upgrade.ProcessOf(os.Getpid())
	if unknown != nil || !upgrade.Pending(self) { // without /proc no upgrade can have begun
		return false, nil
	}
	ctx, stop := cli.DaemonContext(ctx)
	defer stop()
	hangups, stopHangups := reload.WatchHangups()
	defer stopHangups()
	err = upgrade.Watch(ctx, self, upgrade.WatchOptions{
		Log:    func(format string) *slog.Logger { return a.DaemonLog(new(slog.LevelVar), config.LogFormat(format)) },
		Stderr: a.Stderr, Reload: hangups,
	})
	return ctx.Err() != nil, err
}
