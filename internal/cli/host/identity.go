package host

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/install"
	"dominion/internal/deploy/setup"
	"dominion/internal/minion"
	"dominion/internal/minion/identity"
	"dominion/internal/trust/pki"
)

func (a *app) minionResetCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset",
		Short: "Delete this machine's identity before you image it",
		Long: `Reset deletes the agent's key, certificates, journal and log. It also deletes
an ephemeral token, and the logs that the agent kept under earlier names, keys
and root keys. Stop the agent first. The agent then enrols again at its next
start. The fleet's root certificate, the roster, the machine's policy and the
recordings of terminals are kept.

On a cloned machine with systemd, this one command resets the identity and
enrols the machine again:
  sudo dominion setup minion --new-identity --name NEW-NAME`,
		Example: `  # Prepare a machine for an image
  sudo dominion minion reset`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.Action(func(context.Context, *cobra.Command, []string) error {
			cfg, _, err := cli.LoadConfig("", a.HostPath(minion.DefaultConfig), minion.LoadConfig)
			if err != nil {
				return err
			}
			state := cmp.Or(a.DaemonState(), cfg.State, a.HostPath(minion.DefaultState))
			if err := os.RemoveAll(filepath.Join(state, install.AttemptFile)); err != nil {
				return err
			}
			former, err := resetIdentity(state)
			if err != nil {
				return err
			}
			if cfg.Name != "" {
				a.Note("%s still contains \"name: %s\"; change that line, or delete it to use the host name",
					minion.DefaultConfig, cfg.Name)
			}
			if a.Output != cli.OutText {
				return a.Document(map[string]string{"state": state, "former_name": former})
			}
			return a.Text("%s has no identity now; the agent enrols at its next start\n", state)
		}),
	}
	cmd.Flags().StringVar(&a.State, "state", "", "state `DIR` of the agent (or DOMINION_STATE; default /var/lib/dominion/minion)")
	return cmd
}

func resetIdentity(state string) (former string, err error) {
	if former, err = minion.ResetIdentity(state); errors.Is(err, pki.ErrLocked) {
		err = errors.New("the agent is running; stop it, then run this again")
	}
	return former, err
}

// resetIdentity stops the agent of a clone and deletes its identity, unless it has the new name already.
func (s *setupRun) resetIdentity(ctx context.Context, f *MinionFlags, file *setup.Config[minion.Config]) error {
	state := cmp.Or(file.Value.State, minion.DefaultState)
	if f.Name == "" {
		return cli.Usagef("--new-identity needs the machine's new --name")
	}
	switch identity.EnrolledName(state) {
	case s.doc.Name:
		s.a.Note("this machine is already enrolled as %s and keeps its identity; for a clone, specify a different "+
			"--name", s.doc.Name)
		return nil
	case "":
		return nil
	}
	if s.service.Running(ctx) {
		if err := s.service.Systemctl(ctx, "stop"); err != nil {
			return err
		}
	}
	former, err := resetIdentity(state)
	if err == nil {
		s.did("deleted the identity of %s", former)
	}
	return err
}
