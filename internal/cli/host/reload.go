package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/await"
	"dominion/internal/sys/reload"
	"dominion/internal/text/phrase"
)

const (
	reloadTime  = time.Minute // It is below the 90 s after which systemd gives up.
	reloadTries = 20          // A daemon that has just started needs a moment to open its socket.
)

// reloadDoc is the JSON form of one daemon's reload.
type reloadDoc struct {
	PID      int      `json:"pid"`
	Daemon   string   `json:"daemon"`
	Refused  []string `json:"refused"`
	Warnings []string `json:"warnings"`
	// Unconfirmed has the sites at which the policy is not yet known to be in force.
	Unconfirmed []string `json:"unconfirmed,omitempty"`

	signalled bool // The daemon got SIGHUP, so the outcome is unknown.
}

func (a *app) reloadCmd() *cobra.Command {
	var withoutPolicy, replacePolicy, confirmAdmission bool
	cmd := &cobra.Command{
		Use: "reload [PID]", Short: "Make the daemons on this host read their files again",
		Long: `Reload makes a daemon read its files again, as SIGHUP does, and waits for the
outcome. systemctl reload runs this command. Without PID it reloads the overlord
and the agent on this host.

The exit status is 1 if a daemon refuses its policy or its configuration. A
changed key that needs a restart, or an unknown method in a policy, causes only
a warning. So does each schedule or group of rules that the new policy stops,
with the command that takes it over.

An overlord stores its policy, and an agent keeps a copy of its own, so a
missing file changes nothing. To run without a policy, remove the file and use
--without-policy. Every operator may then do everything. On a host that has
both daemons, the flag is for the overlord; specify the agent's PID instead.

After a failover or a restore, the policy file may be older than the stored
policy. Reload then shows the difference, and fails. --replace-policy stores the
file all the same.`,
		Example: `  # Apply a changed policy
  sudo dominion reload
  # Continue without a policy, after removing its file
  sudo dominion reload --without-policy`,
		Args: cli.Args(0, 1, "a process id"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if a.Overlord != "" || a.Context != "" {
			return cli.Usagef("reload works on this host only; omit --overlord and --context")
		}
		ctx, stop := context.WithTimeoutCause(ctx, reloadTime,
			errors.New("no response within a minute; see the daemon's log"))
		defer stop()
		mode := reload.Plain
		switch {
		case withoutPolicy:
			mode = reload.WithoutPolicy
		case replacePolicy:
			mode = reload.ReplacePolicy
		case confirmAdmission:
			mode = reload.ConfirmAdmission
		}
		pids, err := a.findDaemons(ctx, words)
		if err != nil {
			return err
		}
		if mode != reload.Plain {
			pids = pids[:1]
		}

		var docs []reloadDoc
		for _, pid := range pids {
			doc, err := reloadDaemon(ctx, pid, mode)
			if err != nil {
				return err
			}
			docs = append(docs, doc)
		}
		return a.showReloads(docs)
	})
	cmd.Flags().BoolVar(&withoutPolicy, "without-policy", false,
		"run without a policy; remove the policy file first")
	cmd.Flags().BoolVar(&replacePolicy, "replace-policy", false,
		"replace the stored policy with this host's file, even if the file may be older")
	cmd.Flags().BoolVar(&confirmAdmission, "confirm-admission", false,
		"after a failover, enrol by this host's autosign, sso and hooks, although the other host's differed")
	cmd.MarkFlagsMutuallyExclusive("without-policy", "replace-policy", "confirm-admission")
	return cmd
}

// findDaemons returns the process that words name, or else those of the state directory or of the services. The
// overlord comes first.
func (a *app) findDaemons(ctx context.Context, words []string) (pids []int, err error) {
	if len(words) == 1 {
		pid, err := strconv.Atoi(words[0])
		if err != nil || pid < 1 {
			return nil, cli.Usagef("%q is not a process id; see: dominion reload --help", words[0])
		}
		return []int{pid}, nil
	}
	mainPID := func(unit string) (pid int) {
		if a.DaemonState() == "" && setup.HasSystemd() {
			pid, _ = strconv.Atoi(setup.Service{Unit: unit}.Property(ctx, "MainPID")) // It is 0 unless the unit runs.
		}
		return pid
	}
	state := cmp.Or(a.DaemonState(), a.HostPath(settings.DefaultState))
	if pid := mainPID("dominion-overlord.service"); pid > 0 {
		pids = append(pids, pid)
	} else if conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(state, statedir.Socket)); err == nil {
		defer conn.Close()
		if pid, err := reload.PeerPID(conn); err == nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	if pid := mainPID("dominion-minion.service"); pid > 0 {
		pids = append(pids, pid)
	}
	if len(pids) == 0 {
		return nil, fmt.Errorf("found no running service, and no overlord in %s; use sudo, or specify the daemon's "+
			"process id", state)
	}
	return pids, nil
}

// reloadDaemon falls back on SIGHUP for a daemon that takes no requests.
func reloadDaemon(ctx context.Context, pid int, mode reload.Mode) (reloadDoc, error) {
	doc := reloadDoc{PID: pid, Daemon: daemonOf(pid), Refused: []string{}, Warnings: []string{}}
	if doc.Daemon == "" {
		return doc, fmt.Errorf("process %d is neither an overlord nor an agent", pid)
	}
	out, err := reload.Ask(ctx, pid, mode)
	for try := 1; errors.Is(err, reload.ErrNoSocket) && try < reloadTries &&
		await.Sleep(ctx, 50*time.Millisecond) == nil; try++ {
		out, err = reload.Ask(ctx, pid, mode)
	}
	if errors.Is(err, reload.ErrNoSocket) && mode == reload.Plain {
		if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
			return doc, fmt.Errorf("send SIGHUP to process %d: %w", pid, err)
		}
		doc.signalled = true
		out.Warnings = []string{"the daemon is starting or being upgraded, so it cannot report the outcome; see its log"}
		err = nil
	}
	doc.Unconfirmed = out.Unconfirmed
	doc.Refused, doc.Warnings = append(doc.Refused, out.Refused...), append(doc.Warnings, out.Warnings...)
	return doc, err
}

// daemonOf returns "overlord" or "minion" by the command line of a process, or "". SIGHUP would end other programs.
func daemonOf(pid int) string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // The process may not exist.
	words := strings.Split(string(line), "\x00")
	if filepath.Base(words[0]) == "funcd" {
		return "minion"
	}
	if at := slices.IndexFunc(words, func(w string) bool { return w == "minion" || w == "overlord" }); at > 0 {
		return words[at]
	}
	return ""
}

func (a *app) showReloads(docs []reloadDoc) (err error) {
	var failed error
	for _, d := range docs {
		if len(d.Refused) > 0 {
			failed = cli.QuietExit(cli.ExitFailed)
		} else if len(d.Unconfirmed) > 0 {
			failed = cmp.Or(failed, cli.ErrUnconfirmed(phrase.ReadableNames(d.Unconfirmed)))
		}
		if a.Output != cli.OutText {
			continue
		}
		for _, w := range d.Warnings {
			a.Note("%s: warning: %s", d.Daemon, w)
		}
		for _, why := range d.Refused {
			a.Note("%s: not reloaded: %s", d.Daemon, why)
		}
		if d.signalled {
			err = cmp.Or(err, a.Text("%s: asked to reload\n", d.Daemon))
		} else if len(d.Refused) == 0 {
			err = cmp.Or(err, a.Text("%s: reloaded\n", d.Daemon))
		}
	}
	if a.Output != cli.OutText {
		err = a.Document(map[string]any{"daemons": docs})
	}
	return cmp.Or(err, failed)
}
