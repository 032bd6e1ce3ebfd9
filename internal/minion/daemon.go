package minion

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/audit"
	"dominion/internal/func/funcd"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/identity"
	"dominion/internal/minion/upgrader"
	"dominion/internal/modules/prune"
	"dominion/internal/modules/site"
	"dominion/internal/modules/terminal"
	"dominion/internal/modules/track"
	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
	"dominion/internal/sys/sockets"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
	"dominion/module"
)

const drainTime = 30 * time.Second // for running calls at shutdown

// errStop ends the sessions when the agent ends.
var errStop = errors.New("the agent is stopping")

// launch says how a daemon is started.
type launch struct {
	cfg     settings
	started Config                  // Run was called with this configuration.
	embed   Embed                   // embed is zero outside a sub-overlord.
	log     *slog.Logger            // log may be nil.
	stop    context.CancelCauseFunc // stop ends Run. It is nil in a sub-overlord, and in a command that only enrols.
}

// daemon is one machine's agent with its state directory.
type daemon struct {
	launch
	dir      *pki.Dir
	identity *identity.Store
	key      crypto.Signer
	agent    *agent.Agent
	own      *audit.FileLog
	jobs     *journal.Journal
	clock    *session.Clock
	copies   prune.History
	programs *process.Tracker // programs is nil if its file cannot be opened.

	changed      chan struct{}            // changed has room for one signal that files may have changed.
	nextSettings atomic.Pointer[settings] // nextSettings are the last valid ones that checkNextStart has read.

	recordings *terminal.Recordings

	track    *track.Tracker
	site     *site.Set         // the site's own modules
	again    chan struct{}     // capacity 1: retry the site's disabled modules
	offering sync.Mutex        // held while the table of methods is built
	below    []module.Below    // offers of the machines below an embedded agent; guarded by offering
	missing  []module.Disabled // modules with missing prerequisites, as last offered; guarded by offering
}

// Run is the agent of one machine. It enrols, keeps its sessions and carries out orders until ctx ends.
// Then it refuses new calls, gives running ones up to 30 s, and returns nil. It returns errors only about
// its configuration or its state directory. Temporary failures are logged and retried.
func Run(ctx context.Context, cfg Config, log *slog.Logger) error {
	for {
		if err := runOnce(ctx, cfg, log); !errors.Is(err, identity.ErrRestart) {
			return err
		}
		cfg.Ready = nil
	}
}

func runOnce(ctx context.Context, cfg Config, log *slog.Logger) error {
	s, err := cfg.check()
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	process.HideDescriptors()
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	d, err := openDaemon(launch{cfg: s, started: cfg, log: log, stop: stop})
	if err != nil {
		return err
	}
	if _, err := process.Cgroup(); err != nil {
		d.log.Debug("commands will not run in their own cgroups", "error", err)
	}
	return errors.Join(d.runUntilStopped(ctx, running), d.close())
}

// runUntilStopped runs the daemon until running ends: with ctx, or because a part wants an upgrade or a restart.
func (d *daemon) runUntilStopped(ctx, running context.Context) error {
	err := d.run(running, drainTime)
	why := context.Cause(running)
	if ctx.Err() == nil && (errors.Is(why, upgrader.ErrUpgrade) || errors.Is(why, identity.ErrRestart)) {
		return errors.Join(why, err)
	}
	return err
}

// openDaemon reads the state directory, creates what is missing, and makes the agent.
func openDaemon(l launch) (*daemon, error) {
	l.log = cmp.Or(l.log, slog.New(slog.DiscardHandler))
	d := &daemon{launch: l, clock: session.NewClock(0, 0), again: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
	err := d.openIdentity()
	if err == nil {
		err = d.openAgent()
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *daemon) openIdentity() (err error) {
	if d.dir, err = pki.OpenDir(d.cfg.State); err != nil {
		return err
	}
	if err := d.dir.Lock(); err != nil {
		return err
	}

	// This comes before the agent, which reports interrupted calls and runs their cleanup.
	if d.programs, err = process.OpenTracker(d.dir.Root(), d.log); err != nil {
		d.log.Warn("cannot track running commands; they may keep running if the agent crashes", "error", err)
	}

	opt := identity.Options{
		Settings: d.cfg.Settings, Dir: d.dir, Files: listFiles(), Log: d.log, ConfiguredName: d.started.Name,
		MayRename: d.stop != nil, IsOnTrial: d.started.Trial != "", Stop: d.stop, CheckStart: d.cfg.checkPolicy,
	}
	if e := d.embed; e.Trust != nil {
		d.identity = identity.Borrow(opt, identity.Loan{
			Parent: e.Parent, Key: e.Key, Trust: e.Trust, Certificate: e.Certificate, OnRefused: e.OnRefused,
		})
		return nil
	}
	d.identity, err = identity.Open(opt)
	return err
}

// openAgent opens the agent's own log and journal, and makes the agent with its modules and parts.
func (d *daemon) openAgent() error {
	pol, err := d.openPolicy()
	if err != nil {
		return err
	}

	isOnTrial := d.started.Trial != "" // A new program must change no format on disk yet.
	d.own, err = audit.OpenFileLog(filepath.Join(d.cfg.State, agent.DirLog.Name),
		audit.FileLogOptions{SetAside: !isOnTrial, Log: d.log})
	if err != nil {
		return err
	}
	d.jobs, err = journal.Open(filepath.Join(d.cfg.State, agent.DirJournal.Name),
		journal.Options{Now: d.cfg.Now, Log: d.log, Strict: isOnTrial, Memo: d.own.Unsynced})
	if err != nil {
		return err
	}
	if err := d.own.Restore(d.jobs.Memo()); err != nil {
		d.log.Error("cannot restore the audit log from the journal", "error", err)
	}

	d.openSite()
	d.copies.KeepIn(d.dir, d.log)
	d.track = track.New(d.dir)
	d.recordings = terminal.NewRecordings(d.dir, d.cfg.terminal.settings(), d.cfg.Now, d.log)

	opt := agent.Options{
		Modules: d.listModules, Parts: d.listParts(), Dir: d.dir, Own: d.own, Journal: d.jobs,
		Policy: pol, Roster: d.cfg.roster, IsRosterPinned: d.isRosterPinned,
		Host: d.embed.Host, OnRevocations: d.embed.OnRevocations, KeepRoster: d.embed.KeepRoster,
		OnUnsupported: d.embed.OnUnsupported,
		MaxRunning:    d.cfg.running, MaxQueued: d.cfg.queued, MaxStreams: d.cfg.streams, Resolve: resolveSubject,
		Credit: session.NewPool(0), Heartbeat: d.clock, Status: d.started.Status, Changed: d.changed,
		Version: d.cfg.version, Now: d.cfg.Now, Log: d.log,
	}
	if !isOnTrial { // After a rollback, the former program must find every record in the log itself.
		opt.CarriedLog = thriftyLog{FileLog: d.own, state: d.cfg.State}
	}
	d.identity.Identify(&opt)
	d.key = opt.Key
	d.agent, err = agent.New(opt)
	return err
}

func (d *daemon) close() error {
	var errs []error
	if d.agent != nil {
		d.agent.FlushRecords()
	}
	if d.jobs != nil {
		errs = append(errs, d.jobs.Close())
	}
	if d.own != nil {
		errs = append(errs, d.own.Close())
	}
	d.programs.Close()
	if d.dir != nil {
		errs = append(errs, d.dir.Close())
	}
	return errors.Join(errs...)
}

// run starts all parts of the daemon, waits for ctx, and stops them in reverse order. Running calls get grace.
func (d *daemon) run(ctx context.Context, grace time.Duration) error {
	ln, err := d.listen(sockets.From(ctx))
	if err != nil {
		return err
	}
	ctx = d.withStartChecker(ctx)
	// Sessions and calls outlive ctx, until the running calls have finished.
	work, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(errStop)
	g, accept := errgroup.WithContext(ctx)
	g.Go(func() error { return ended(work, d.clock.Run(work)) })
	d.startStates(accept, g)
	if ln != nil {
		d.startListener(accept, work, g, ln)
	}

	g.Go(func() error { d.agent.Run(accept, work); return nil })
	if !d.agent.IsEmbedded() {
		g.Go(func() error { d.reportMaintenance(accept); return nil })
		g.Go(func() error { d.watchNextStart(accept); return nil })
		g.Go(func() error { d.reloads(accept, d.started.Reload); return nil })
	}
	g.Go(func() error {
		<-accept.Done()
		last, cancel := context.WithTimeoutCause(work, grace, errStop)
		defer cancel()
		d.agent.Drain(last)
		stop(errStop)
		return nil
	})
	if ready := d.started.Ready; ready != nil {
		var at net.Addr
		if ln != nil {
			at = ln.Addr()
		}
		ready(at)
	}
	err = g.Wait()
	// With the sessions gone, nothing blocks the cancelled calls.
	return errors.Join(err, d.agent.Wait(context.WithoutCancel(ctx), agent.CancelTime))
}

// ended returns nil for a part that stopped because ctx ended, and err otherwise.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (d *daemon) listen(network sockets.Network) (net.Listener, error) {
	if d.cfg.listen == "" {
		return nil, nil
	}
	ln, err := network.Listen("tcp", d.cfg.listen)
	if err != nil {
		return nil, fmt.Errorf("listen for overlords: %w", err)
	}
	d.log.Info("listening for overlords", "address", ln.Addr().String())
	return ln, nil
}

// startListener serves the overlords that dial, and Func's clients on the same port.
func (d *daemon) startListener(accept, work context.Context, g *errgroup.Group, ln net.Listener) {
	keeper, face := agent.Find[identity.Keeper](d.agent), agent.Find[funcd.Server](d.agent)
	opt := session.ListenOptions{
		Fleet: session.TLSOptions{Certificate: keeper.AnyCertificate, Verify: d.agent.VerifyPeer},
		Serve: func(_ context.Context, conn *tls.Conn) { d.serve(work, conn) },
		Log:   d.log, Refused: keeper.NoteRefusal,
	}
	if face != nil {
		opt.HTTP, opt.FuncFace = &session.TLSOptions{Certificate: keeper.AnyCertificate, Verify: face.Verify}, true
	}

	l := session.NewListener(ln, opt)
	if face != nil {
		g.Go(func() error { return ended(accept, face.Run(accept, l.HTTP(), drainTime)) })
	}
	g.Go(func() error { return ended(accept, l.Run(accept)) })
}

func (d *daemon) serve(ctx context.Context, conn *tls.Conn) {
	if err := d.agent.Serve(ctx, conn); err != nil && ctx.Err() == nil {
		d.log.Debug("session ended", "error", err)
	}
}

// readPolicy returns nil if the default policy file does not exist.
func (s settings) readPolicy() (*policy.Policy, error) {
	p, err := LoadPolicy(s.policy)
	if err == nil && p == nil && s.policyMust {
		err = fmt.Errorf("read policy: %s does not exist", s.policy)
	}
	if err := p.RefuseAdmin(); err != nil {
		return nil, fmt.Errorf("read policy %s: %w", s.policy, err)
	}
	return p, err
}

func (s settings) checkPolicy() error {
	_, err := s.readPolicy()
	return err
}

// startStates starts the parts that must be ready before the first session.
func (d *daemon) startStates(ctx context.Context, g *errgroup.Group) {
	g.Go(d.siteModules(ctx))
	d.agent.Resume(ctx)
	g.Go(func() error { d.recordings.Run(ctx); return nil })
	d.reserveRoom()
	g.Go(func() error {
		for await.Sleep(ctx, roomEvery) == nil {
			d.reserveRoom()
		}
		return nil
	})
}
