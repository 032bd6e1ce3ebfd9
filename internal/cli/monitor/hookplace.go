package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/sys/hook"
	"dominion/internal/work/mistake"
)

// hookPlace is where the hook commands work: at an overlord, in the files of this host, or both.
type hookPlace struct {
	conn   *client.Conn // It is nil if no overlord answers on this host.
	listed *apipb.DestinationsResponse
	silent error // This says why conn is nil.

	// These are set unless the overlord is a remote one.
	dir      string
	runner   *hook.Runner
	site     notify.Site
	stranger bool // Nothing shows that this host has an overlord.
}

// fileOf returns the file that a command must work on, or "" if the name is the overlord's business.
func (p *hookPlace) fileOf(name string) string {
	if p.dir == "" {
		return ""
	}
	file := filepath.Join(p.dir, filepath.Base(name))
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) && p.conn != nil {
		return ""
	}
	return file
}

// do wraps f as a command's RunE.
func (h *hooks) do(f func(context.Context, *hookPlace, []string) error) func(*cobra.Command, []string) error {
	return h.a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		p, err := h.findPlace(ctx)
		if err == nil {
			if p.conn != nil {
				defer p.conn.Close()
			}
			err = f(ctx, p, words)
		}
		if errors.Is(err, fs.ErrPermission) && (p == nil || p.dir != "") {
			err = fmt.Errorf("%w; run this with sudo on the overlord's host, or log in first with: dominion login", err)
		}
		return err
	})
}

// findPlace chooses the files for root on an overlord's host, and an operator's context for everybody else.
func (h *hooks) findPlace(ctx context.Context) (*hookPlace, error) {
	if h.config != "" && (h.a.Overlord != "" || h.a.Context != "") {
		return nil, cli.Usagef("--config is for the overlord's host; it cannot be used with --overlord or --context")
	}
	e := h.a.Endpoint()
	_, noConfig := os.Stat(h.a.HostPath(settings.DefaultConfig))
	_, noState := os.Stat(h.a.HostPath(settings.DefaultState))
	named, host := h.config != "" || e.State != "", noConfig == nil || noState == nil
	if named && h.a.Overlord == "" && h.a.Context == "" || e == (client.Endpoint{}) && host && os.Geteuid() == 0 {
		return h.openHost(ctx, e.State)
	}
	conn, err := h.a.Dial(ctx)
	if err != nil {
		return nil, err
	}
	if conn.Local() { // There is no context.
		conn.Close()
		p, err := h.openHost(ctx, "")
		if err == nil && !host {
			p.stranger, p.silent = true, errors.New("this host has no overlord; to use a remote one, run dominion "+
				"login first")
		}
		return p, err
	}
	listed, err := conn.Alerts.Destinations(ctx, &apipb.DestinationsRequest{})
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &hookPlace{conn: conn, listed: listed}, nil
}

// openHost finds the files of this host, and the overlord that reads them if it runs.
func (h *hooks) openHost(ctx context.Context, state string) (*hookPlace, error) {
	cfg, _, err := cli.LoadConfig(h.config, h.a.HostPath(settings.DefaultConfig), settings.LoadConfig)
	if err != nil {
		return nil, err
	}
	p, dir := new(hookPlace), filepath.Clean(cmp.Or(cfg.Hooks.Dir, h.a.HostPath(hook.DefaultDir)))
	if p.site, err = cfg.Hooks.Site(); err != nil {
		return nil, cli.Usagef("%v", err)
	}
	conn, err := client.Dial(ctx, client.Endpoint{State: cmp.Or(state, cfg.State, h.a.HostPath(settings.DefaultState))})
	if err != nil {
		return nil, err
	}
	p.listed, p.silent = conn.Alerts.Destinations(ctx, &apipb.DestinationsRequest{})
	switch theirs := filepath.Dir(p.listed.GetDirectory()); {
	case call.CodeOf(p.silent) == call.Unavailable:
		p.silent = errors.New("no active overlord is responding on this host")
	case p.silent != nil:
	case h.config == "" && cfg.Hooks.Dir == "":
		dir = theirs
	case theirs != dir:
		p.listed, p.silent = nil, fmt.Errorf("the overlord that runs here reads its hooks from %s", theirs)
	}
	if p.conn = conn; p.silent != nil {
		conn.Close()
		p.conn = nil
	}
	p.runner = hook.New(dir, nil)
	p.dir = p.runner.Dir(eventhooks.PointEvent)
	return p, nil
}

// reportReplacedHook reports a hook without --name that takes the place of another one. Two hooks of one kind get the
// same name, and the secrets of the first cannot be read back.
func reportReplacedHook(ctx context.Context, listed []*apipb.Destination, to notify.Hook, name string) {
	added := to.Describe(name, "")
	isMail := to.Kind() == notify.Mail // A description leaves out the secret of a URL, so two channels look the same.
	for _, old := range listed {
		isSame := isMail && old.GetDoes() == added.GetDoes() && old.GetLevel() == added.GetLevel() &&
			slices.Equal(old.GetGroups(), added.GetGroups())
		if old.GetName() == added.GetName() && !isSame {
			mistake.Report(ctx, fmt.Sprintf("this replaces the destination %s, which is %s; use a different --name "+
				"to keep both, or --name %[1]s to replace it", old.GetName(), document.HookOf(old)))
		}
	}
}
