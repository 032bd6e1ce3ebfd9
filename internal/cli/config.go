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
		`  # Check this machine's files
  dominion config check`, a.configCheckCmd())
}

func (a *App) configCheckCmd() *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use: "check [FILE]...", Short: "Find mistakes in a configuration file",
		Long: `Check reads configuration files as the daemons do, and names the line and key of
a mistake. It starts nothing. Without FILE it checks overlord.yaml and
minion.yaml in /etc/dominion, if they exist.

For an overlord it also reads the policy, and warns of lines that let an
operator become root on the host of an overlord.`,
		Example: `  # Check this machine's files
  dominion config check
  # Check a draft
  dominion config check --kind minion new.yaml`,
		Args: Args(0, -1, "files"),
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
			return a.Text("there is neither %s nor %s: the daemons use only their flags\n", files[0], files[1])
		}
		return nil
	})
	cmd.Flags().StringVar(&kind, "kind", "", "`KIND` of the files: overlord or minion (default: by the file's name)")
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
			return Usagef("%s: its name does not show its kind; add --kind overlord or --kind minion", file)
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
