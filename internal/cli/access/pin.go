package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/trust/pki"
)

func (a *app) pinCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "pin",
		Short: "Print the pin: the fingerprint of the fleet's root key",
		Long: `Pin prints the pin: the digest of the fleet's public root key, as sha256:….
Agents and operators need the pin to recognise the overlord. On the overlord's
host, this command works even if the overlord is not running.`,
		Example: `  # Print it on the overlord's host
  dominion pin
  # Ask a remote overlord
  dominion pin --overlord dc1.example.org`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			pin, err := FetchPin(ctx, a.App)
			if err != nil {
				return err
			}
			if a.Output != cli.OutText {
				return a.Document(map[string]string{"pin": pin})
			}
			return a.Text("%s\n", pin)
		}),
	}
}

// FetchPin returns the pin of the fleet's root.
func FetchPin(ctx context.Context, a *cli.App) (string, error) {
	e := a.Endpoint()
	if e.Overlord == "" && e.Context == "" {
		state := cmp.Or(e.State, client.DefaultState)
		b, err := os.ReadFile(filepath.Join(state, "ca", "root.crt"))
		switch {
		case err == nil:
			certs, err := pki.ParseCerts(b)
			if err != nil {
				return "", fmt.Errorf("read the root certificate in %s: %w", state, err)
			}
			return pki.Pin(certs[0]), nil
		case e.State != "" && errors.Is(err, fs.ErrNotExist):
			return "", fmt.Errorf("no root certificate found in %s; to create one, run: dominion overlord", state)
		case e.State != "":
			return "", fmt.Errorf("read the root certificate: %w", err)
		}
	}
	conn, err := a.Dial(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	resp, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return "", err
	}
	return resp.GetPin(), nil
}
