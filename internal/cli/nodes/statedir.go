package nodes

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/overlord/shared/settings"
)

// statedirFlag names the directory that holds nodescripts/ and vnfs/.
type statedirFlag struct{ dir string }

func (f *statedirFlag) on(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.dir, "statedir", "",
		"`DIR` that contains nodescripts/ and vnfs/ (default: the directory that the overlord on this host uses)")
}

// Find returns the directory from the flag, else from the running overlord on this host, else from its
// configuration file. The default is perceus/ in the overlord's state directory.
func (f *statedirFlag) Find(ctx context.Context, a *cli.App) (string, error) {
	if f.dir != "" {
		return f.dir, nil
	}
	if p := provisioning(ctx, a); p != nil {
		return p.GetProvision().GetStatedir(), nil
	}
	state := a.StateDir()
	c, err := settings.LoadConfig(a.HostPath(settings.DefaultConfig))
	configured := cmp.Or(c.State, a.HostPath(settings.DefaultState))
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
	case err != nil:
		return "", err
	case filepath.Clean(configured) == filepath.Clean(state) && c.Provision.Statedir != "":
		return c.Provision.Statedir, nil
	}
	return filepath.Join(state, "perceus"), nil
}

// findForChange is Find for a command that writes there. It must not change this host's files in place of those of the
// overlord that the flags name.
func (f *statedirFlag) findForChange(ctx context.Context, a *cli.App) (string, error) {
	if f.dir == "" && (a.Overlord != "" || a.Context != "") {
		return "", cli.Usagef("this command changes local files; run it on the overlord's own host, " +
			"without --overlord and --context")
	}
	return f.Find(ctx, a)
}

// provisioning returns the local overlord's nodes and settings, or nil unless it runs and provisions.
func provisioning(ctx context.Context, a *cli.App) *apipb.NodesResponse {
	conn, err := client.Dial(ctx, client.Endpoint{State: a.StateDir()})
	if err != nil {
		return nil
	}
	defer conn.Close()
	resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
	if err != nil {
		return nil
	}
	return resp
}
