package minion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dominion/internal/deploy/upgrade"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/identity"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/prune"
	"dominion/internal/sys/process"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// EventStart is open while the agent would not come back after a restart.
const EventStart = rules.OwnPrefix + "start"

// startCheckEvery is the interval at which the agent notices changes of its files that no order has made.
const startCheckEvery = time.Minute

// withStartChecker returns a context in which methods can ask about the next start, and spare the daemon's files.
// The daemon tracks the programs that they run.
func (d *daemon) withStartChecker(ctx context.Context) context.Context {
	ctx = process.WithTracker(ctx, d.programs)
	ctx = prune.WithHistory(prune.WithOwnFiles(ctx, d.listOwnFiles), &d.copies)
	ctx = nextstart.WithUnitChecker(ctx)
	return nextstart.WithChecker(ctx, nextstart.Checker{ListFiles: d.listStartFiles, Check: d.checkNextStart})
}

// findConfigFile returns "" for an agent inside another program.
func (d *daemon) findConfigFile() string {
	if d.started.Load == nil {
		return d.started.File
	}
	return cmp.Or(d.started.File, DefaultConfig)
}

// listStartFiles returns the configuration file, and the files that it named when it was last valid.
func (d *daemon) listStartFiles() []string {
	next := cmp.Or(d.nextSettings.Load(), &d.cfg)
	return []string{
		d.findConfigFile(), next.policy, next.Dialer.Proxy.LoginFile,
		next.State, filepath.Join(next.State, agent.FileKey.Name), filepath.Join(next.State, identity.FileRoot.Name),
	}
}

// listOwnFiles returns the paths that the daemon uses now, and those of its next start.
func (d *daemon) listOwnFiles() []string {
	paths := d.listStartFiles()
	for _, s := range []*settings{&d.cfg, cmp.Or(d.nextSettings.Load(), &d.cfg)} {
		paths = append(paths, s.State, s.TokenFile, s.policy, s.modulesDir, s.factsDir, s.funcACL)
	}
	return paths
}

// watchNextStart keeps EventStart up to date. ctx comes from withStartChecker.
func (d *daemon) watchNextStart(ctx context.Context) {
	tick := time.NewTicker(startCheckEvery)
	defer tick.Stop()

	checked, problem := nextstart.ReadStamp(ctx), ""
	for ctx.Err() == nil {
		if problem == "" {
			events.Report(d.agent, EventStart, event.OK, "the agent can restart with its current configuration files")
		} else {
			events.Report(d.agent, EventStart, event.Warning, problem)
		}

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-d.changed:
		}
		stamp := nextstart.ReadStamp(ctx)
		if problem != "" || !stamp.Equal(checked) {
			checked, problem = stamp, nextstart.FindProblem(ctx)
		}
	}
}

// checkNextStart reads what a new process would read, and changes nothing.
func (d *daemon) checkNextStart(ctx context.Context) error {
	if d.started.Load == nil { // The agent runs inside another program, which has the configuration.
		return d.cfg.withStandIns(ctx).checkPolicy()
	}

	isReplaced, err := upgrade.CheckInstalled(ctx)
	if nextstart.HasStandIns(ctx) { // The installed program has read the real files.
		isReplaced = false
	} else if err != nil {
		return err
	}
	next, err := d.loadNextLaunch(ctx)
	if err != nil && isReplaced {
		return nil //nolint:nilerr // The installed program accepts the files, so it knows more keys than this one.
	}
	if err != nil {
		return err
	}

	if next.started.Name != d.started.Name && next.cfg.Name != d.cfg.Name {
		return fmt.Errorf("name: this machine is %s, and would have to enrol again as %s; to rename it, see: "+
			"dominion machines rename --help", d.cfg.Name, next.cfg.Name)
	}
	if _, err := next.cfg.withStandIns(ctx).Dialer.Proxy.Login(); err != nil {
		return fmt.Errorf("proxy_login_file: %w", err)
	}
	trust, err := next.cfg.checkState(ctx)
	if err := cmp.Or(err, CheckListen(ctx, d.cfg.listen, next.cfg.listen)); err != nil {
		return err
	}
	return d.checkNextOverlords(ctx, next, trust)
}

// loadNextLaunch returns the next start, if the configuration and the policy on the disk are valid.
func (d *daemon) loadNextLaunch(ctx context.Context) (*launch, error) {
	var s settings
	c, err := d.started.Load(func(path string) string { return nextstart.Locate(ctx, path) })
	if err == nil {
		s, err = c.check()
	}
	if err != nil {
		return nil, &nextstart.InvalidFile{Path: d.findConfigFile(), Err: err}
	}
	if !nextstart.HasStandIns(ctx) {
		d.nextSettings.Store(&s)
	}

	return &launch{cfg: s, started: c}, s.withStandIns(ctx).checkPolicy()
}

// withStandIns returns settings that name the files as a dry run would leave them.
func (s settings) withStandIns(ctx context.Context) settings {
	s.policy = nextstart.Locate(ctx, s.policy)
	s.Dialer.Proxy.LoginFile = nextstart.Locate(ctx, s.Dialer.Proxy.LoginFile)
	return s
}

// checkState reads the key and the root, and returns the trust that they give.
func (s settings) checkState(ctx context.Context) (*pki.Trust, error) {
	if _, err := os.Stat(nextstart.Locate(ctx, s.State)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("state: %s does not exist, so the machine would lose its identity", s.State)
	}
	dir, err := pki.OpenDir(s.State)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	if _, err := dir.LoadKey(agent.FileKey.Name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return identity.LoadTrust(dir, s.Pin)
}

// CheckListen tries a new address to listen on.
func CheckListen(ctx context.Context, current, next string) error {
	if next == "" || next == current {
		return nil
	}
	host, port, _ := net.SplitHostPort(next) // Both addresses have been checked.
	if _, ours, _ := net.SplitHostPort(current); port == ours {
		port = "0" // This process still has the port, so only the host can be tried.
	}

	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	return ln.Close()
}

// checkNextOverlords fails if the addresses or the proxy have changed, and no overlord answers there.
func (d *daemon) checkNextOverlords(ctx context.Context, next *launch, trust *pki.Trust) error {
	if slices.Equal(d.started.Overlords, next.started.Overlords) && d.cfg.Dialer.Proxy == next.cfg.Dialer.Proxy {
		return nil
	}
	return CheckReach(ctx, "overlords", next.cfg.Overlords, next.cfg.Dialer, trust)
}

// CheckReach fails if no overlord answers at the addresses in a key of the configuration.
func CheckReach(ctx context.Context, key string, addresses []string, dialer dial.Dialer, trust *pki.Trust) error {
	var failure error
	for _, address := range addresses {
		_, err := identity.Meet(ctx, dialer, trust, address)
		if err == nil {
			return nil
		}
		failure = fmt.Errorf("%s: no overlord is reachable with the new settings: %s: %w", key, address, err)
	}
	return failure
}

// UpgradeSettings checks what a start of the agent would read, and returns what a watchdog needs.
func UpgradeSettings(c Config) (upgrade.Settings, error) {
	s, err := c.check()
	if err != nil {
		return upgrade.Settings{}, fmt.Errorf("configuration: %w", err)
	}
	if err := s.checkPolicy(); err != nil {
		return upgrade.Settings{}, err
	}
	state, err := filepath.Abs(s.State)
	return upgrade.Settings{
		State: state, Overlords: s.Overlords, Proxy: s.Dialer.Proxy, Listen: s.listen, LogFormat: string(c.LogFormat),
		KnowsRosters: true,
	}, err
}
