package host

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
)

func (a *app) setupCmd() *cobra.Command {
	return cli.ParentCommand("setup", "Set up the server or the agent as a service",
		`Setup writes the configuration, installs a systemd service and starts it. It keeps
what is already there, so you can run it again.

Begin with the overlord (server). It prints the line that sets up the minion (agent)
on each machine.`,
		`  # Set up the server
  sudo dominion setup overlord
  # Enrol this machine
  sudo dominion setup minion --overlord dc1.example.org --pin sha256:… --token-file token`,
		a.setupOverlordCmd(), a.setupMinionCmd())
}

// setupDoc is the JSON outcome of setup.
type setupDoc struct {
	Name    string   `json:"name"`
	Changes []string `json:"changes"`
	Install string   `json:"install,omitempty"` // the line that adds a machine
}

// setupRun is one run of setup.
type setupRun struct {
	a       *app
	service setup.Service
	doc     setupDoc
}

// beginSetup prepares the setup of a daemon: overlord or minion.
func (a *app) beginSetup(daemon string) (*setupRun, error) {
	if a.Overlord != "" || a.Context != "" {
		return nil, cli.Usagef("setup works on this machine only; omit --overlord and --context")
	}
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("installing a service requires root; run: sudo dominion setup %s", daemon)
	}
	s := &setupRun{a: a, doc: setupDoc{Changes: []string{}}}
	s.service = setup.Service{Unit: "dominion-" + daemon + ".service", Did: s.did}
	return s, nil
}

func (s *setupRun) did(format string, args ...any) {
	s.doc.Changes = append(s.doc.Changes, fmt.Sprintf(format, args...))
	s.a.Note(format, args...)
}

// end prints the outcome.
func (s *setupRun) end(format string, args ...any) error {
	if s.a.Output != cli.OutText {
		return s.a.Document(s.doc)
	}
	if len(s.doc.Changes) == 0 {
		s.a.Note("nothing changed")
	}
	return s.a.Text(format, args...)
}

// errNoSystemd returns an error that explains how to start the daemon by hand.
func errNoSystemd(daemon, then string) error {
	program, err := cli.OwnPath()
	if err != nil {
		return err
	}
	return fmt.Errorf("systemd is not running on this machine, so no service was started. The configuration is ready. "+
		"Have your init system run this as root, and restart it when it exits:\n\n  %s %s\n\n%s", program, daemon, then)
}

// absolute makes a path absolute, since the service runs in another directory. "" stays empty.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}
