package host

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/upgradegate"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/snapshot"
)

// upgradedDoc is the JSON outcome of store upgrade.
type upgradedDoc struct {
	Changed bool `json:"changed"`
}

func (a *app) storeUpgradeCmd() *cobra.Command {
	var file, url string
	var yes bool
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Accept what an upgrade of the overlord changes",
		Long: `An overlord checks the store of an earlier release before it changes it. If the
upgrade would lock machines out, or skips a release, it says so and exits.

Upgrade prints the same findings, and fails if there are any. With --yes it
accepts them for good, so that the overlord starts. Run it on the overlord's
host. The overlord of the earlier release may still be running.`,
		Example: `  # See what the upgrade would change
  sudo dominion store upgrade
  # Accept that
  sudo dominion store upgrade --yes`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		cfg, _, err := cli.LoadConfig(file, a.HostPath(settings.DefaultConfig), settings.LoadConfig)
		if err != nil {
			return err
		}
		if url != "" {
			if err := pgurl.CheckURL(url); err != nil {
				return cli.Usagef("--store: %v", err)
			}
			cfg.Store = url
		}
		cfg.State = cmp.Or(a.DaemonState(), cfg.State, a.HostPath(settings.DefaultState))
		return a.upgradeStore(ctx, cfg, yes)
	})
	fl := cmd.Flags()
	fl.BoolVar(&yes, "yes", false, "accept the findings")
	fl.StringVar(&file, "config", "",
		"the overlord's configuration `FILE` (default /etc/dominion/overlord.yaml, if it exists)")
	fl.StringVar(&url, "store", "", "`URL` of the PostgreSQL database, if the configuration does not name it")
	return cmd
}

func (a *app) upgradeStore(ctx context.Context, cfg settings.Config, yes bool) error {
	warnings, err := storage.CheckUpgrade(ctx, cfg)
	a.showUpgradeWarnings(warnings)
	refusal, isRefused := errors.AsType[*upgradegate.Refusal](err)
	if isRefused && yes {
		err = snapshot.AcceptUpgrade(ctx, cfg.StoreAddress())
	}

	switch {
	case err != nil:
		return err
	case a.Output != cli.OutText:
		return a.Document(upgradedDoc{Changed: isRefused})
	case isRefused:
		return a.Text("%s\n\nYou have accepted this. Now start the overlord.\n", refusal.Effects())
	}
	return a.Text("nothing to accept; the overlord starts on this store\n")
}

// checkStoreUpgrade fails if the overlord of cfg has a store on which this program would not start.
func (a *app) checkStoreUpgrade(ctx context.Context, cfg settings.Config) error {
	cfg.State = cmp.Or(a.DaemonState(), cfg.State, a.HostPath(settings.DefaultState))
	if !storage.HasStore(cfg) {
		return nil
	}
	warnings, err := storage.CheckUpgrade(ctx, cfg)
	a.showUpgradeWarnings(warnings)
	if _, isRefused := errors.AsType[*upgradegate.Refusal](err); err == nil || isRefused {
		return err
	}
	a.Note("the store was not checked: %v", err) // For example, this user may not read it.
	return nil
}

func (a *app) showUpgradeWarnings(warnings []string) {
	for _, w := range warnings {
		a.Note("warning: %s", w)
	}
}
