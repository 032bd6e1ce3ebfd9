package host

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/text/config"
)

func (a *app) configCmd() *cobra.Command {
	return cli.ParentCommand("config", "Check configuration files", "Config checks the configuration files of the daemons.",
		`  # Check this machine's files
  dominion config check`, a.configCheckCmd())
}

func (a *app) configCheckCmd() *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use: "check [FILE]...", Short: "Find mistakes in a configuration file",
		Long: `Check reads configuration files as the daemons do, and names the line and key of
a mistake. It starts nothing. Without FILE it checks overlord.yaml and
minion.yaml in /etc/dominion, if they exist.

Check also reads each daemon's policy. It warns about unknown methods and
actions, and about lines that let an operator become root on the host of an
overlord. It recognises the methods of the custom modules on this host. While
the overlord runs, it also recognises those of the custom modules on the
overlord's machines.

If the overlord's store is from an earlier release, check also names whatever
would keep this release from starting on it; see dominion store upgrade.`,
		Example: `  # Check this machine's files
  dominion config check
  # Check a draft
  dominion config check --kind minion new.yaml
  # Check a policy before you install it
  dominion config check policy.yaml`,
		Args: cli.Args(0, -1, "files"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, files []string) error {
		usual := len(files) == 0
		if usual {
			files = []string{a.HostPath(settings.DefaultConfig), a.HostPath(minion.DefaultConfig)}
			// An overlord without a configuration file still has a store and a policy.
			lone := filepath.Join(cmp.Or(a.DaemonState(), a.HostPath(settings.DefaultState)), statedir.Policy)
			if _, err := os.Stat(a.HostPath(settings.DefaultConfig)); errors.Is(err, fs.ErrNotExist) && kind == "" {
				if err := a.checkStoreUpgrade(ctx, settings.Config{}); err != nil {
					return err
				}
				if _, err := os.Stat(lone); err == nil {
					files = append(files, lone)
				}
			}
		}
		found := false
		for _, f := range files {
			if _, err := os.Stat(f); usual && errors.Is(err, fs.ErrNotExist) {
				continue
			}
			found = true
			if err := a.checkConfig(ctx, kind, f); err != nil {
				return err
			}
			if err := a.Text("%s: good\n", f); err != nil {
				return err
			}
		}
		if !found {
			return a.Text("neither %s nor %s exists, so the daemons use only their flags\n", files[0], files[1])
		}
		return nil
	})
	cmd.Flags().StringVar(&kind, "kind", "", "`KIND` of the files: overlord, minion or policy (default: by the file's name)")
	return cmd
}

func (a *app) checkConfig(ctx context.Context, kind, file string) error {
	if kind == "" {
		base := filepath.Base(file)
		switch {
		case strings.HasSuffix(base, "policy.yaml"):
			kind = "policy"
		case strings.Contains(base, "overlord"):
			kind = "overlord"
		case strings.Contains(base, "minion"):
			kind = "minion"
		default:
			return cli.Usagef("%s: cannot tell the kind of configuration from the file name; add --kind overlord, "+
				"--kind minion or --kind policy", file)
		}
	}
	switch kind {
	case "minion":
		cfg, err := minion.LoadConfig(file)
		if err = cmp.Or(err, cfg.Misread); err != nil {
			return cli.BadConfig(err)
		}
		cfg.Root = a.Program.Root
		if err := cmp.Or(cfg.Check(), cli.CheckLoginFile("proxy_login_file", cfg.ProxyLoginFile)); err != nil {
			return cli.BadConfig(config.Locate(file, err))
		}
		warnings, err := minion.PolicyWarningsOf(cfg)
		return a.showPolicyWarnings(file, append(warnings, cfg.Checks.Warnings(ctx)...), err)
	case "overlord":
		return a.checkOverlordConfig(ctx, file)
	case "policy":
		return a.checkPolicyFile(ctx, file)
	}
	return cli.Usagef("--kind %q: expected overlord, minion or policy", kind)
}
