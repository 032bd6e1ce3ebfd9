package funccmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/host"
	"dominion/internal/minion"
	"dominion/internal/trust/pki"
)

const certmasterRequest = "certmaster-request"

func (a *app) requestRoot() *cobra.Command {
	var hostname, file string
	cmd := &cobra.Command{
		Use:   certmasterRequest,
		Short: "Ask for this machine's certificate",
		Long: `Request the certificate of this machine's agent, as configured in
/etc/dominion/minion.yaml, and wait until it is signed. Before you sign, compare
the fingerprint with the one in dominion cert pending.

The agent normally requests its certificate by itself. Use this program in
scripts that enrol a machine before its agent starts.`,
		Example: `  # Request a certificate
  certmaster-request
  # Request one for another name
  certmaster-request --hostname web1.example.org`,
		Version: a.Program.Version,
		Args:    cli.Args(0, 0, "flags only"),
	}
	a.plainRoot(cmd)
	cmd.Flags().StringVar(&hostname, "hostname", "", "`NAME` to ask for (default: name in the configuration, or the host name)")
	cmd.Flags().StringVar(&file, "config", "", "configuration `FILE` (default /etc/dominion/minion.yaml)")
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		cfg, _, err := cli.LoadConfig(file, a.HostPath(minion.DefaultConfig), minion.LoadConfig)
		if err == nil {
			err = a.request(ctx, cfg, hostname)
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		return a.exitWithNote(cli.ExitFailed, "error: %v", err)
	})
	return cmd
}

// request enrols this machine, as hostname if that is not empty.
func (a *app) request(ctx context.Context, cfg minion.Config, hostname string) error {
	configured := cfg.Name
	if err := host.MinionConfig(a.App, &cfg, &host.MinionFlags{Name: hostname}); err != nil {
		return err
	}
	level, err := cfg.Level()
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: level}))
	err = minion.Enrol(ctx, cfg, log)
	if errors.Is(err, pki.ErrLocked) {
		return fmt.Errorf("this machine's agent is running and requests its own certificate; to see whether the " +
			"request still needs signing, run certmaster-ca --list on the overlord")
	}
	if err == nil && hostname != "" && !strings.EqualFold(hostname, configured) {
		a.Note("the agent must use the same name; set name: %s in its configuration", hostname)
	}
	return err
}
