package overlord

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/groupsource"
	"dominion/internal/hook"
	"dominion/internal/job"
	"dominion/internal/limit"
	"dominion/internal/minion"
	"dominion/internal/modules/facts"
	"dominion/internal/modules/run"
	"dominion/internal/pki"
	"dominion/internal/policy"
	"dominion/internal/session"
	"dominion/internal/wallclock"
	"dominion/internal/where"
	"dominion/module"
)

// Overlord is the daemon. Everything in it is set by open and not changed
// after, unless it says otherwise.
type Overlord struct {
	cfg     Config
	log     *slog.Logger
	uid     uint32
	started time.Time

	dir       *pki.Dir
	keys      *keys
	trust     *pki.Trust
	ends      atomic.Pointer[ends] // of certificates; nil: not looked yet
	storage   *storage
	registrar *enrol.Registrar
	table     *module.Table
	metrics   *metrics

	fleet   fleet
	lists   listing
	jobs    jobTable
	outputs outputs
	budget  job.Budget
	callID  atomic.Uint64
	resumed atomic.Bool // the store's open jobs have been taken up: what is not in jobs is closed
	dialer  *dialer
	events  eventKeeper
	hooks   *hook.Runner
	sess    session.Options
	routes  mapIndex

	builtin    map[string]bool // modules that come with agents
	catalogue  catalogue
	presence   presence
	rules      ruleKeeper
	collecting sync.Map // of lateKey: see collectLate

	cluster    clusterKeeper
	candidates candidates

	clock    *wallclock.Watch // see mayRemove
	unlisted atomic.Bool      // the revocation list may lack what the store says is revoked

	parent  *parent // nil: there is none, and the root's key is here
	passing passing // what is passed on to the parent

	blobs *blobs

	prov *provisioning // nil: it does not

	policy   atomic.Pointer[policy.Policy] // nil: no file
	revlist  atomic.Pointer[revocations]
	unsigned atomic.Pointer[pki.RevocationList] // see isRevoked
	shares   shares
	hosted   hosted

	minionCalls *semaphore.Weighted
	finishing   *semaphore.Weighted
	pulling     *semaphore.Weighted // candidates that are sent a piece of the cluster data
	fileLookups peerLimit           // sub-overlords that look for a file
	verifying   *semaphore.Weighted
	taking      *semaphore.Weighted
	scopes      scopes
	matches     lruCache[matchKey, match] // of the last expressions
	denials     limit.PerMinute           // on the audit log, by operator
	connects    limit.PerMinute           // sessions, by machine
	refusals    *audit.Meter              // of what is only logged

	asksRefusing sync.Mutex         // held while machines are asked whether they still refuse orders
	showing      singleflight.Group // by session: see tellCheckpoint

	conditions *where.Language // of --where
	sources    *groupsource.Sources

	joining   sync.Mutex                // held while a host gets the keys
	askedKeys atomic.Pointer[time.Time] // when one did last
	addresses *addressBook
	joinedTo  *joined        // where this host got its keys; nil: it is the first
	standby   *standbyServer // nil: nobody else can have the store
	contact   atomic.Pointer[rootContact]

	stopping chan struct{} // closed when the daemon begins to stop

	// life ends when the daemon does: work that outlives a request hangs on it.
	// It is the one context kept in a struct: a job belongs to no request.
	life       context.Context //nolint:containedctx // see above
	background sync.WaitGroup
}

// revocations is the list in force, and its signed form.
type revocations struct {
	list   *pki.RevocationList
	signed []byte
}

func (o *Overlord) revoked() *pki.RevocationList { return o.revlist.Load().list }
func (o *Overlord) revokedBytes() []byte         { return o.revlist.Load().signed }

func (o *Overlord) currentPolicy() *policy.Policy { return o.policy.Load() }

// Run is the daemon: it returns when ctx has ended and everything is closed, or
// when it cannot start. A second daemon on the same state directory is refused.
func Run(ctx context.Context, cfg Config, log *slog.Logger) (err error) {
	cfg, err = cfg.settle()
	if err != nil {
		return err
	}
	run.HideDescriptors()
	for {
		if err = once(ctx, &cfg, log); !errors.Is(err, errTakenOver) || ctx.Err() != nil {
			return err
		}
		log.Warn("another host of this overlord has taken over; this one writes nothing more, and stands by", "name", cfg.Name)
	}
}

// once is the daemon until it ends, or another host has taken its store over.
func once(ctx context.Context, config *Config, log *slog.Logger) (err error) {
	cfg := *config
	var ln net.Listener // of a host that may have to stand by: it is there meanwhile
	if cfg.Store != "" {
		if ln, err = listen(cfg); err != nil {
			return err
		}
		config.Listen = ln.Addr().String() // should it have to stand by again
		ln = newPort(ln)
	}
	o, err := open(ctx, cfg, log, ln)
	if err != nil && ln != nil {
		ln.Close()
	}
	if err != nil && ctx.Err() != nil {
		return nil // told to end while it waited for its certificates
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	if ln == nil {
		if ln, err = listen(cfg); err != nil {
			return err
		}
	}
	o.addresses.listensOn(ln)
	sock, err := o.listenSocket()
	if err != nil {
		ln.Close()
		return err
	}
	boot, err := o.listenBoot(ln)
	var legacy net.Listener
	if err == nil {
		legacy, err = o.listenLegacy()
	}
	if err == nil {
		err = o.dir.WriteFile(fileAddress, []byte(ln.Addr().String()+"\n"))
	}
	if err != nil {
		closeAll(ln, sock, boot, legacy)
		return err
	}
	o.log.Info("overlord ready", "name", o.cfg.Name, "address", ln.Addr().String(), "state", o.dir.Path(), "pin", o.keys.pin())
	if cfg.Ready != nil {
		cfg.Ready(ln.Addr().String())
	}
	return o.run(ctx, ln, sock, boot, legacy)
}

// run serves until ctx ends, then stops in the reverse of start: no new
// requests, calls go on for the grace, sessions end, and close shuts the store.
// boot is nil when nodes are not provisioned, legacy when not by the old protocol.
func (o *Overlord) run(ctx context.Context, ln, sock, boot, legacy net.Listener) error {
	life, endLife := context.WithCancel(context.WithoutCancel(ctx))
	defer endLife()
	o.life = life
	o.takeUp()
	waited := o.standby.admit()
	split := o.newListener(ln)
	api := o.newServer()
	g, gctx := errgroup.WithContext(ctx)
	settled := sync.OnceFunc(func() { o.settle(gctx, waited) })
	g.Go(func() error { settled(); return ignoreClosed(split.Run(gctx)) })
	g.Go(func() error { return ignoreClosed(api.Serve(split.HTTP())) })
	g.Go(func() error { settled(); return ignoreClosed(api.Serve(sock)) })
	g.Go(func() error { return ignoreClosed(o.sess.Heartbeat.Run(life)) })
	g.Go(func() error { return o.dialer.run(gctx) })
	g.Go(func() error { return o.housekeeping(gctx) })
	g.Go(func() error { o.relistUnlisted(gctx); return nil })
	g.Go(func() error { o.retain(gctx); return nil })
	g.Go(func() error { o.cluster.run(gctx); return nil })
	g.Go(func() error { o.events.runHooks(gctx); return nil })
	o.startWatching(gctx, g)
	if o.parent != nil {
		g.Go(func() error { return o.parent.agent.Run(gctx, time.Duration(o.cfg.Grace)) })
		g.Go(func() error { return o.renewals(gctx) })
		g.Go(func() error { o.rejoins(gctx); return nil })
	}
	if o.standby != nil {
		g.Go(func() error { o.keepShared(gctx); return nil })
	}
	if boot != nil {
		g.Go(func() error { return o.serveBoot(gctx, boot) })
	}
	if legacy != nil {
		g.Go(func() error { return o.serveLegacy(gctx, legacy) })
	}
	g.Go(func() error { return o.giveWay(gctx) })
	if o.cfg.MetricsListen != "" {
		g.Go(func() error { return o.serveMetrics(gctx) })
	}
	g.Go(func() error {
		<-gctx.Done()
		grace := time.Duration(o.cfg.Grace)
		if err := context.Cause(gctx); errors.Is(err, errTakenOver) || errors.Is(err, errCutOff) {
			grace = 0 // nothing that goes on here can be kept
		}
		o.log.Info("stopping", "grace", grace.String(), "jobs", o.jobs.count())
		o.finish(life, api, grace)
		endLife()
		return nil
	})
	err := g.Wait()
	o.background.Wait()
	return err
}

// finish lets requests and calls end for at most the grace, then ends sessions.
// Jobs that are not closed then go on at the next start.
func (o *Overlord) finish(life context.Context, api *http.Server, grace time.Duration) {
	close(o.stopping)
	last, cancel := context.WithTimeout(life, grace)
	defer cancel()
	if err := api.Shutdown(last); err != nil {
		o.log.Warn("requests cut at the end of the grace", "error", err)
		api.Close()
	}
	o.jobs.wait(last)
	o.storage.db.Leave()
	o.presence.stop(life)
	o.findHosted() // for the next start
	for _, s := range o.fleet.all() {
		s.Close(call.Unavailable, "the overlord stops")
	}
}

func ignoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// open reads or makes the state.
func open(ctx context.Context, cfg Config, log *slog.Logger, ln net.Listener) (_ *Overlord, err error) {
	dir, err := pki.OpenDir(cfg.State)
	if err != nil {
		return nil, err
	}
	o := &Overlord{
		cfg: cfg, log: limit.Log(log), uid: uint32(os.Getuid()), started: time.Now(), dir: dir,
		stopping:    make(chan struct{}),
		minionCalls: semaphore.NewWeighted(256), pulling: semaphore.NewWeighted(64), verifying: semaphore.NewWeighted(maxVerifying), taking: semaphore.NewWeighted(maxTaking), refusals: audit.NewMeter(time.Now), finishing: semaphore.NewWeighted(maxFinishing),
	}
	o.conditions = where.New(facts.Schema())
	o.sources = groupsource.New(groupsource.Options{Dir: cfg.Groups.Dir, Life: time.Duration(cfg.Groups.Life), Timeout: time.Duration(cfg.Groups.Timeout)})
	o.candidates.init(o)
	o.catalogue.init(o)
	defer func() {
		if err != nil {
			o.standby.leave()
			err = errors.Join(err, o.close())
		}
	}()
	if err := dir.Lock(); err != nil {
		return nil, err
	}
	o.addresses = openAddressBook(o, ln)
	if o.joinedTo, err = join(ctx, o); err != nil {
		return nil, err
	}
	if err := o.keepName(); err != nil {
		return nil, err
	}
	if o.parent, err = openParent(dir, o.cfg); err != nil {
		return nil, err
	}
	if err := o.loadKeys(); err != nil {
		return nil, err
	}
	if p, ok := ln.(*port); ok && o.parent == nil {
		o.standby = o.newStandbyServer(p)
	}
	if err := o.makeTable(); err != nil {
		return nil, err
	}
	o.budget.Spare = o.spareForOutputs
	o.storage, err = openStorage(ctx, o)
	if o.standby != nil && o.standby.close() && err == nil {
		err = o.loadKeys() // they may have been renewed meanwhile
	}
	if err != nil {
		return nil, err
	}
	if err := o.openClock(ctx); err != nil {
		return nil, err
	}
	if err := o.events.open(ctx, o); err != nil {
		return nil, err
	}
	if o.parent != nil {
		if err := o.join(ctx); err != nil {
			return nil, err
		}
	}
	if o.trust, err = pki.NewTrust(o.keys.rootCert); err != nil {
		return nil, err
	}
	if err := o.loadPolicy(); err != nil {
		return nil, err
	}
	return o, o.prepare(ctx)
}

func (o *Overlord) loadKeys() (err error) {
	if o.parent != nil {
		o.keys, err = loadSubKeys(o.dir, o.cfg)
		return err
	}
	anew, err := disown(o.dir)
	if err != nil {
		return err
	}
	if o.joinedTo != nil {
		o.keys, err = loadSharedKeys(o.dir, o.cfg)
	} else {
		o.keys, err = loadKeys(o.dir, o.cfg, time.Now())
	}
	if err == nil {
		o.keys.disowned = anew
	}
	return err
}

// makeTable makes the table of the methods that come with agents.
func (o *Overlord) makeTable() (err error) {
	list := minion.Modules(nil, nil)
	o.builtin = make(map[string]bool, len(list))
	for _, m := range list {
		o.builtin[m.Name] = true
	}
	o.table, err = module.NewTable(list)
	return err
}

// keepName holds the overlord to the name of its first start: minions believe
// no other, and its log is signed with it.
func (o *Overlord) keepName() error {
	b, err := o.dir.ReadFile(fileTLSCert)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return fmt.Errorf("read %s: %w", fileTLSCert, err)
	}
	id, err := pki.IdentityOf(certs[0])
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", fileTLSCert, err)
	case id.Name == o.cfg.Name:
	case !o.cfg.hostNamed:
		return fmt.Errorf("name: this overlord is %q since its first start and its minions believe no other; it cannot become %q", id.Name, o.cfg.Name)
	default:
		o.cfg.Name = id.Name
	}
	return nil
}

// close releases what open took, the store last.
func (o *Overlord) close() error {
	errs := []error{o.prov.close(), o.blobs.close()}
	if o.parent != nil && o.parent.agent != nil {
		errs = append(errs, o.parent.agent.Close())
	}
	if o.storage != nil {
		errs = append(errs, o.storage.close())
	}
	return errors.Join(append(errs, o.dir.Close())...)
}

// loadPolicy reads the policy file again. A file that cannot be read or parsed
// is an error, and leaves the policy as it was.
func (o *Overlord) loadPolicy() error {
	path := o.cfg.Policy
	if path == "" {
		path = filepath.Join(o.dir.Path(), filePolicy)
	}
	p, err := policy.Load(path)
	if err != nil {
		return err
	}
	switch {
	case p != nil:
	case o.cfg.Policy != "":
		return fmt.Errorf("policy %s: there is no such file; without policy: in the configuration it may be missing", path)
	case o.currentPolicy() != nil:
		return fmt.Errorf("policy %s is gone; without it everything would be allowed, which takes a restart", path)
	}
	if p != nil {
		p = p.WithGroups(o.storage.group).WithLiveGroups(o.storage.patternOf)
	}
	o.policy.Store(p)
	return nil
}

// verify says what certificates prove, as a connection presented them.
func (o *Overlord) verify(certs []*x509.Certificate) (pki.Verified, error) {
	v, err := o.trust.Verify(certs, time.Now())
	if err != nil {
		return v, call.Errorf(call.Denied, "%v", err)
	}
	return v, o.notRevoked(v)
}

// notRevoked refuses a certificate that was revoked, or whose issuing CA was.
func (o *Overlord) notRevoked(v pki.Verified) error {
	if reason, yes := o.isRevoked(v.Leaf, v.Issuer); yes {
		return call.Errorf(call.Revoked, "the certificate of %s was revoked: %s", v.Identity, reason)
	}
	return nil
}
