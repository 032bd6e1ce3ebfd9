package host

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/overlord/server/backuparchive"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/statedir"
)

// healthTimeout ends a probe that no container engine ends.
const healthTimeout = 20 * time.Second

func (a *app) overlordHealthCmd() *cobra.Command {
	var wantsReady bool
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the overlord on this host responds",
		Long: `Health exits with 0 if the overlord answers on its socket, and otherwise with 1.
It is the health check for a container without a shell or curl. A standby host
is healthy, and so is an overlord that waits for its database.

With --ready, the check fails on a standby host, and while the overlord waits
for its database. An overlord that is in a restore hold counts as ready,
because its machines must be able to reach it.

The overlord's port offers the same two checks at /healthz and /readyz, without
a login. To see why a check fails, and all other problems, run: dominion status`,
		Example: `  # Check that the overlord runs
  sudo dominion overlord health
  # Check that this host is the active one, and has its database
  sudo dominion overlord health --ready`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if a.Overlord != "" || a.Context != "" {
			return cli.Usagef("this command checks the overlord on this host; from elsewhere, " +
				"request https://HOST:51235/healthz")
		}

		path := serving.PathLive
		if wantsReady {
			path = serving.PathReady
		}
		state := cmp.Or(a.DaemonState(), backuparchive.StateOfDefaultConfig(a.Program.Root))

		ctx, stop := context.WithTimeoutCause(ctx, healthTimeout, errors.New("timeout after 20s"))
		defer stop()
		if err := serving.AskProbe(ctx, filepath.Join(state, statedir.Socket), path); err != nil {
			return err
		}
		return a.Text("ok\n")
	})
	cmd.Flags().BoolVar(&wantsReady, "ready", false,
		"also fail on a standby host, and while the overlord waits for its database")
	return cmd
}
