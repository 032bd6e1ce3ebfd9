package cli

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/config"
	"dominion/internal/minion"
	"dominion/internal/overlord/settings"
)

func (a *App) configCmd() *cobra.Command {
	return ParentCommand("config", "Check configuration files", "Config checks the configuration files of the daemons.",
		"  dominion config check", a.configCheckCmd())
}

func (a *App) configCheckCmd() *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use: "check [FILE]...", Short: "Say what is wrong in a configuration file, with line and key",
		Long: `Check reads configuration files as the daemons do, and starts nothing. Without
FILE it checks /etc/dominion/overlord.yaml and /etc/dominion/minion.yaml, those
that are there. What a file is for is told by its name, or by --kind.

For an overlord it also reads the policy, and warns of lines that let an operator
become root on the host of an overlord.`,
		Example: "  dominion config check\n  dominion config check --kind minion new.yaml",
		Args:    Args(0, -1, "files"),
	}
	cmd.RunE = a.Action(func(_ context.Context, _ *cobra.Command, files []string) error {
		usual := len(files) == 0
		if usual {
			files = []string{settings.DefaultConfig, minion.DefaultConfig}
		}
		found := false
		for _, f := range files {
			if _, err := os.Stat(f); usual && errors.Is(err, fs.ErrNotExist) {
				continue
			}
			found = true
			if err := a.checkConfig(kind, f); err != nil {
				return err
			}
			if err := a.Text("%s: good\n", f); err != nil {
				return err
			}
		}
		if !found {
			return a.Text("there is neither %s nor %s: the daemons take their flags alone\n", files[0], files[1])
		}
		return nil
	})
	cmd.Flags().StringVar(&kind, "kind", "", "`KIND` of the files: overlord or minion")
	return cmd
}

func (a *App) checkConfig(kind, file string) error {
	if kind == "" {
		base := filepath.Base(file)
		switch {
		case strings.Contains(base, "overlord"):
			kind = "overlord"
		case strings.Contains(base, "minion"):
			kind = "minion"
		default:
			return Usagef("%s: its name does not tell what it is for; add --kind overlord or --kind minion", file)
		}
	}
	switch kind {
	case "minion":
		cfg, err := minion.LoadConfig(file)
		if err != nil {
			return badConfig(err)
		}
		if err := cfg.Check(); err != nil {
			return badConfig(config.Locate(file, err))
		}
		return nil
	case "overlord":
		return a.checkOverlordConfig(file)
	}
	return Usagef("--kind %q: use overlord or minion", kind)
}
