package overlord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/confddata"
	"dominion/internal/overlord/lifecycle/ephemeral"
	"dominion/internal/overlord/lifecycle/labels"
	"dominion/internal/overlord/lifecycle/maintenance"
	"dominion/internal/overlord/lifecycle/presence"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/monitoring/alerts"
	"dominion/internal/overlord/monitoring/auditlog"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/rosterapprovals"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/orders/terminals"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/signon"
	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/server/overview"
	"dominion/internal/overlord/server/recovery"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/server/uplink"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/sys/process"
	"dominion/internal/sys/sockets"
	"dominion/internal/trust/pki"
)

// Overlord is the daemon. It joins its parts, and starts and stops them.
type Overlord struct {
	*core.Core

	activeSince time.Time // activeSince is when the parts started. Core.Started includes the time as a standby.
	settling    settling

	sessions sessions
	reloads  *reloads

	access      *access.Control
	signOn      *signon.Service
	targets     *targets.Resolver
	routes      *routes.Router
	events      *eventstore.Keeper
	hooks       *eventhooks.Keeper
	alerts      *alerts.Service
	rules       *sharedrules.Keeper
	schedules   *scheduler.Keeper
	files       *files.Service
	jobs        *jobs.Manager
	rosters     *rosterapprovals.Keeper
	labels      *labels.Service
	maintenance *maintenance.Service
	streams     *terminals.Service
	presence    *presence.Watcher
	ephemeral   *ephemeral.Keeper
	cluster     *confddata.Keeper
	nodes       *provisioning.Service
	hosts       *standbyhosts.Host
	certs       *certs.Manager
	uplink      *uplink.Link
	recovery    *recovery.Service
	audit       *auditlog.Service
	status      *overview.Reporter
	fleetAPI    *overview.API
}

// Run runs the daemon. It returns once ctx has ended and everything is closed, or if it cannot start. It
// refuses a state directory that another daemon uses.
func Run(ctx context.Context, cfg settings.Config, log *slog.Logger) (err error) {
	cfg, err = cfg.WithDefaults()
	if err != nil {
		return err
	}
	cfg.Network = sockets.From(ctx)
	process.HideDescriptors()
	rl := &reloads{started: cfg}
	for {
		switch err = runOnce(ctx, &cfg, rl, log); {
		case ctx.Err() != nil:
			return err
		case errors.Is(err, standbyhosts.ErrTakenOver):
			log.Warn("another host of this overlord has taken over; this host stops writing, and stands by", "name",
				cfg.Name)
		case errors.Is(err, recovery.ErrRestored):
			log.Warn("restarting after a restore, to put the unfinished jobs on hold", "name", cfg.Name)
		default:
			return err
		}
	}
}

// runOnce runs the daemon until it stops or another host takes over its store.
func runOnce(ctx context.Context, config *settings.Config, rl *reloads, log *slog.Logger) (err error) {
	cfg := *config
	var ln net.Listener // opened early if this host may have to stand by
	if cfg.Store != "" {
		if ln, err = listen(cfg); err != nil {
			return err
		}
		config.Listen = ln.Addr().String() // keep the port when this host stands by again
		ln = standbyhosts.NewPort(ln)
	}
	stopChecking := rl.checkUntilActive(ctx, log)
	o, err := open(ctx, cfg, rl, log, ln)
	stopChecking()
	if err != nil && ln != nil {
		ln.Close()
	}
	if err != nil && ctx.Err() != nil {
		return nil // stopped while it waited for its certificates
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	if ln == nil {
		if ln, err = listen(cfg); err != nil {
			return err
		}
		config.Listen = ln.Addr().String() // keep the port for a start after ErrRestored
	}
	o.hosts.Addresses.ListensOn(ln)
	sock, err := o.ListenSocket()
	if err != nil {
		ln.Close()
		return err
	}
	boot, err := o.nodes.ListenBoot(ln)
	var legacy net.Listener
	if err == nil {
		legacy, err = o.nodes.ListenLegacy()
	}
	if err == nil {
		err = o.Dir.UpdateFile(statedir.Address, []byte(ln.Addr().String()+"\n"))
	}
	if err != nil {
		closeAll(ln, sock, boot, legacy)
		return err
	}
	o.Log.Info("overlord ready", "name", o.Config.Name, "address", ln.Addr().String(), "state", o.Dir.Path(), "pin", o.Keys.Pin())
	if cfg.Ready != nil {
		cfg.Ready(ln.Addr().String())
	}
	return o.run(ctx, ln, sock, boot, legacy)
}

// run serves until ctx ends. Then it refuses new requests, gives running calls the grace period and ends
// the sessions; close shuts the store later. boot is nil without provisioning, and legacy is nil without
// the old protocol.
func (o *Overlord) run(ctx context.Context, ln, sock, boot, legacy net.Listener) error {
	life, endLife := context.WithCancel(context.WithoutCancel(ctx))
	defer endLife()
	o.Life = life
	err := o.Storage.RedoStops(life, o.redoStop)
	if err != nil {
		o.hosts.Standby.Leave()
		closeAll(ln, sock, boot, legacy)
		endLife()
		o.Background.Wait()
		return fmt.Errorf("apply the stop requests that were not yet stored: %w", err)
	}

	o.jobs.ResumeAll()
	waited := o.hosts.Standby.Admit()
	split := o.newListener(ln)
	api := o.newServer()
	g, gctx := errgroup.WithContext(ctx)
	settled := sync.OnceFunc(func() { o.hosts.AwaitSessions(gctx, waited) })
	g.Go(func() error { settled(); return serving.IgnoreClosed(split.Run(gctx)) })
	g.Go(func() error { return serving.IgnoreClosed(api.Serve(split.HTTP())) })
	g.Go(func() error { settled(); return serving.IgnoreClosed(api.Serve(sock)) })
	g.Go(func() error { return serving.IgnoreClosed(o.sessions.options.Heartbeat.Run(life)) })
	g.Go(func() error { return o.sessions.dialer.Run(gctx) })
	g.Go(func() error { o.serveReloads(gctx); return nil })
	g.Go(func() error { return o.recovery.Run(gctx) })
	g.Go(func() error { o.recovery.WitnessChanges(life); return nil })
	o.startParts(gctx, g)
	if o.Parent != nil {
		g.Go(func() error { return o.Parent.Agent.Run(o.withStartChecker(gctx), time.Duration(o.Config.Grace)) })
		g.Go(func() error { return o.uplink.KeepRenewed(gctx) })
		g.Go(func() error { o.uplink.KeepEnrolled(gctx); return nil })
	}
	if boot != nil {
		g.Go(func() error { return o.nodes.ServeBoot(gctx, boot) })
	}
	if legacy != nil {
		g.Go(func() error { return o.nodes.ServeLegacy(gctx, legacy) })
	}
	g.Go(func() error { return o.hosts.WatchTakeover(gctx) })
	if o.Config.MetricsListen != "" {
		g.Go(func() error { return o.serveMetrics(gctx) })
	}
	g.Go(func() error {
		<-gctx.Done()
		grace := time.Duration(o.Config.Grace)
		if err := context.Cause(gctx); errors.Is(err, standbyhosts.ErrTakenOver) || errors.Is(err, standbyhosts.ErrCutOff) || errors.Is(err, recovery.ErrRestored) {
			grace = 0 // this host cannot store anything more, or must send nothing more
		}
		o.Log.Info("stopping", "grace", grace.String(), "jobs", o.jobs.Table.Count())
		o.finish(life, api, grace)
		endLife()
		return nil
	})
	err = g.Wait()
	if errors.Is(err, standbyhosts.ErrCutOff) {
		o.alerts.SendLastAlert(ctx, err)
	}
	o.Background.Wait()
	return err
}

// finish waits up to the grace period for requests and calls, then ends the sessions. Jobs that are still
// open resume at the next start.
func (o *Overlord) finish(life context.Context, api *http.Server, grace time.Duration) {
	close(o.Stopping)
	last, cancel := context.WithTimeout(life, grace)
	defer cancel()
	if err := api.Shutdown(last); err != nil {
		o.Log.Warn("aborted the requests that were still running at the end of the grace period", "error", err)
		api.Close()
	}
	o.jobs.Table.Wait(last)
	o.nodes.AwaitPower(last)
	o.Storage.DB.Leave()
	o.presence.Stop(life)
	o.hosts.FindHosted() // for the next start
	for _, s := range o.Fleet.Sessions() {
		s.Close(call.Unavailable, "the overlord is stopping")
	}
}

// open loads the state directory and the store, and creates them at the first start.
func open(
	ctx context.Context, cfg settings.Config, rl *reloads, log *slog.Logger, ln net.Listener,
) (_ *Overlord, err error) {
	dir, err := openStateDir(cfg, log)
	if err != nil {
		return nil, err
	}
	o, err := newOverlord(core.New(cfg, dir, log), rl)
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	defer func() {
		if err != nil {
			o.hosts.Standby.Leave()
			err = errors.Join(err, o.close())
		}
	}()
	if err := dir.Lock(); err != nil {
		return nil, err
	}
	if store.MakeRoomToStart(cfg.StoreAddress()) {
		log.Warn("the disk with the store is full; using part of the reserved space to start")
	}
	if err := backupstatus.Open(o.Core); err != nil {
		return nil, err
	}
	if err := o.hosts.OpenHosts(ctx, ln); err != nil {
		return nil, err
	}
	first, err := keyring.FirstName(dir)
	if err != nil {
		return nil, err
	}
	if err := o.Config.KeepName(first); err != nil {
		return nil, err
	}
	if o.Parent, err = core.OpenParent(dir, o.Config); err != nil {
		return nil, err
	}
	if err := o.hosts.LoadKeys(); err != nil {
		return nil, err
	}
	if err := o.hosts.AwaitStore(ctx, ln); err != nil {
		return nil, err
	}
	o.Directory = directory.NewKeeper(&o.Config, &o.Fleet, o.Storage, o.Parent == nil, o.Tasks.NoteChange)
	for _, part := range o.AllParts {
		o.Directory.Follow(part.Life)
	}
	if err := o.OpenClock(ctx); err != nil {
		return nil, err
	}
	if err := o.events.Open(ctx); err != nil {
		return nil, err
	}
	if o.Parent != nil {
		if err := o.uplink.Enrol(ctx); err != nil {
			return nil, err
		}
	}
	if o.Trust, err = pki.NewTrust(o.Keys.RootCert); err != nil {
		return nil, err
	}
	if err := o.access.OpenPolicy(ctx); err != nil {
		return nil, err
	}
	return o, o.prepare(ctx)
}

// close releases everything that open acquired. The store outlives the parts that use it.
func (o *Overlord) close() error {
	errs := []error{o.nodes.Close(), o.files.Close()}
	if o.Parent != nil && o.Parent.Agent != nil {
		errs = append(errs, o.Parent.Agent.Close())
	}
	if o.Storage != nil {
		errs = append(errs, o.Storage.Close())
	}
	return errors.Join(append(errs, o.Dir.Close())...)
}
