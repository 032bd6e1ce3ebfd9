package agent

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/modules/command"
	"dominion/internal/modules/download"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/seal"
	"dominion/internal/wire/session"
	"dominion/internal/work/backlog"
	"dominion/internal/work/journal"
	"dominion/internal/work/steps"
	"dominion/module"
)

// CancelTime is how long cancelled calls get to end. It is longer than command.run needs to kill a process that
// does not exit.
const CancelTime = 10 * time.Second

// Options configure an Agent. Many agents may share them, except Name, Own, Journal and Dir.
type Options struct {
	// Name of the machine, from its certificate. Required.
	Name string
	// Trust verifies certificates under the fleet's root. If it knows only the pin, no revocation list may be
	// saved. Required.
	Trust *pki.Trust
	// Table of methods. Required, unless Modules is set.
	Table *module.Table
	// Modules returns the modules for the table. New calls it when the parts are open.
	Modules func(a *Agent) []module.Module
	// Parts are opened in this order.
	Parts []Part
	// Overlords names the overlords that the machine is enrolled with. They may have a session, and so may
	// any that they name as sharing their store. See AddOverlord.
	Overlords []string
	// Policy is this machine's own; nil allows everything.
	Policy *policy.Policy
	// Roster is the digest of the version that the machine waits for, unless it has a roster. It may be empty.
	Roster string
	// IsRosterPinned reports whether the configuration names a roster now; nil: it does if Roster is set.
	IsRosterPinned func() bool
	// KeepRoster gives a sub-overlord each version of the roster, or nil, and returns its newest serial. May be nil.
	KeepRoster func(encoded []byte) uint64
	// Own is this machine's log of the calls that it ran; nil: none is kept.
	Own ownLog
	// CarriedLog is Own again, if the memo of Journal carries its unsynced records. That saves an order one sync.
	CarriedLog carriedLog
	// Journal records on disk which jobs were started and how they ended; nil: only the Agent's memory
	// does. Jobs of read-only methods are in it only if they are timed. The caller closes it after Wait.
	Journal *journal.Journal
	// Dir is the state directory, and needs Key and Journal. Without it, the agent saves nothing, runs no steps, and
	// leaves timed orders to the overlord.
	Dir *pki.Dir
	// Key is the machine's key. It seals the orders in Dir.
	Key *ecdsa.PrivateKey
	// OwnChain returns the certificates that the machine has from an overlord. May be nil.
	OwnChain func(overlord string) []*x509.Certificate
	// StreamCertificate returns the certificate that operators see in a stream. ServeStream needs it.
	StreamCertificate func(overlord string) (*tls.Certificate, error)
	// Status gets a status line when a session begins or ends. May be nil.
	Status func(text string)
	// Changed gets a signal, if it has room, after each call that may have changed files. May be nil.
	Changed chan<- struct{}
	// OnRevocations is called with each newer list, signed and parsed, once it is in force here. It must
	// not block. May be nil.
	OnRevocations func(signed []byte, list *pki.RevocationList)
	// OnUnsupported is called before the agent refuses an overlord for its release. It may be nil.
	OnUnsupported func(context.Context)
	// Host is the overlord in whose process the agent is embedded; nil: none.
	Host Host
	// Credit is the process's pool of stream windows; nil: one per session.
	Credit *session.Pool
	// Heartbeat sends the process's pings; nil: none are sent.
	Heartbeat *session.Clock
	// Stats counts for all sessions; nil: nothing is counted.
	Stats *session.Stats
	// Now returns this machine's time; nil: time.Now.
	Now func() time.Time
	// Log may be nil.
	Log *slog.Logger
	// Version of the agent; empty: "devel".
	Version string
	// MaxRunning bounds the calls that run at a time; zero: 64.
	MaxRunning int
	// MaxQueued bounds the calls that wait; zero: 1,024.
	MaxQueued int
	// MaxStreams bounds the open terminals and tunnels.
	MaxStreams int
	// Resolve finds the other names of what a queued call changes. By default there are none.
	Resolve backlog.Resolver

	// Tests set these in place of Dir.
	save  saveFunc
	saved savedFiles
}

// An Agent carries out orders for one machine. It has no goroutine or timer of its own until Run. Sessions run on
// their callers' goroutines, and each running call has one.
type Agent struct {
	name          string
	version       string
	now           func() time.Time
	log           *slog.Logger
	status        func(text string) // see Options.Status
	opt           session.Options   // a template; ServeAndTell adds the per-session fields
	trust         *pki.Trust
	save          saveFunc
	drainLimit    time.Duration // how long Drain waits for cancelled calls
	onList        func(signed []byte, list *pki.RevocationList)
	onUnsupported func(context.Context)
	host          Host
	ownChain      func(overlord string) []*x509.Certificate // may be nil
	changed       chan<- struct{}                           // see Options.Changed
	draining      chan struct{}                             // Drain closes it.

	parts    []Hooks
	features []string
	routes   session.Routes
	reports  struct{ offer, refusal, roster *Report }

	// These are zero in an agent without a state directory.
	dir         *pki.Dir
	maintenance OwnMaintenance
	schedule    *schedule
	stage       *download.Stage
	spool       *command.Spool // spool is nil without a state directory.

	verifier verifier
	states   jobStates
	workers  workerPool
	streams  streams
	own      recorder
	heads    heads
	later    later
	saving   sync.Mutex // serialises writes of the saved files

	lists    atomic.Pointer[pki.HeldLists] // see HeldLists
	listLost atomic.Bool                   // The saved revocation list was damaged, and no overlord has answered since.

	mu       sync.Mutex
	enrolled map[string]bool
	sharers  map[string][]sharer // by the enrolled overlord that named them
	links    map[string]*Link    // by overlord: the newest session
	served   []*Link             // served has all sessions, also those that begin or are replaced.
	offer    []byte              // JSON: the methods beyond the agent's own; nil: none
	leaving  bool                // Drain was called: no new sessions

	dismissed map[string]string // by overlord: the reason of a revocation; guarded by mu; see Dismiss
	barred    []barredOrder     // barred is replaced under mu, and never changed.

	beginning sync.Mutex // beginning is held while the parts decide whether a list may begin.
}

// New makes an agent. The error names the missing or invalid option.
func New(opt Options) (*Agent, error) {
	name, err := call.ParseName(opt.Name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("create the agent: %w", err)
	case opt.Trust == nil:
		return nil, errors.New("create the agent: the root certificate is missing")
	case opt.Table == nil && opt.Modules == nil:
		return nil, errors.New("create the agent: no modules were specified")
	}

	if opt.Dir != nil {
		opt.save = opt.Dir.WriteFile
		if opt.saved, err = readSaved(opt.Dir); err != nil {
			return nil, err
		}
	}
	a := applyOptions(name, opt)
	if err := cmp.Or(a.restore(opt), a.openDir(opt.Dir, opt.Key)); err != nil {
		return nil, fmt.Errorf("create the agent: %w", err)
	}

	if err := a.openParts(opt.Parts); err != nil {
		return nil, err
	}
	if opt.Modules != nil {
		if a.verifier.methods, err = module.NewTable(opt.Modules(a)); err != nil {
			return nil, fmt.Errorf("build the list of modules: %w", err)
		}
	}
	a.recordLost(func(method string) bool { return method != steps.Method || a.dir == nil }) // See resumeSteps.
	return a, nil
}

// applyOptions is the first step of New. It fills in the defaults.
func applyOptions(name string, opt Options) *Agent {
	a := &Agent{
		name: name, version: opt.Version, now: opt.Now, log: opt.Log, trust: opt.Trust, save: opt.save,
		opt:           session.Options{Credit: opt.Credit, Heartbeat: opt.Heartbeat, Stats: opt.Stats, Log: opt.Log},
		own:           recorder{log: opt.Own, carried: opt.CarriedLog},
		streams:       streams{max: opt.MaxStreams, certificate: opt.StreamCertificate},
		features:      []string{session.FeatureProbe},
		status:        opt.Status,
		onList:        opt.OnRevocations,
		onUnsupported: opt.OnUnsupported,
		host:          opt.Host,
		ownChain:      opt.OwnChain,
		changed:       opt.Changed,
		drainLimit:    CancelTime,
		draining:      make(chan struct{}),
	}
	a.reports.offer = NewStateReport(session.MethodOffer, a.sendOffer)
	a.reports.refusal = NewStateReport(session.MethodRefused, a.sendRefusal)
	a.reports.roster = NewStateReport(session.MethodRoster, a.sendRoster)
	if a.states.disk = opt.Journal; opt.Journal != nil {
		a.states.id = opt.Journal.ID()
	} else {
		a.states.id = make([]byte, 16)
		rand.Read(a.states.id) // never fails (crypto/rand since Go 1.24)
	}
	a.version = cmp.Or(a.version, "devel")
	if a.now == nil {
		a.now = time.Now
	}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	a.own.tell = a.log
	a.workers = workerPool{running: opt.MaxRunning, queued: opt.MaxQueued, do: a.work, returned: time.Now()}
	a.workers.resolve = opt.Resolve
	if opt.Resolve == nil {
		a.workers.resolve = func(context.Context, string) []string { return nil }
	}
	a.workers.running = cmp.Or(a.workers.running, DefaultRunning)
	a.workers.queued = cmp.Or(a.workers.queued, DefaultQueued)
	a.verifier.name, a.verifier.trust, a.verifier.methods, a.verifier.jobs = name, opt.Trust, opt.Table, &a.states
	a.verifier.policy, a.verifier.roster.keepBelow = opt.Policy, opt.KeepRoster
	for _, o := range opt.Overlords {
		a.AddOverlord(o)
	}
	return a
}

// openDir adds what needs a state directory. dir may be nil.
func (a *Agent) openDir(dir *pki.Dir, key *ecdsa.PrivateKey) (err error) {
	if dir == nil {
		return nil
	}

	a.dir, a.maintenance = dir, OwnMaintenance{dir}
	a.stage = download.NewStage(filepath.Join(dir.Path(), dirIncoming.Name))
	a.spool = command.OpenSpool(filepath.Join(dir.Path(), dirOutputs.Name))
	a.verifier.roster.changed, a.verifier.roster.doubted = make(chan struct{}, 1), make(chan struct{}, 1)
	a.verifier.keepsTime = true
	a.schedule, err = newSchedule(a, key)
	return err
}

// Name returns the machine's name.
func (a *Agent) Name() string { return a.name }

// Version returns the agent's version.
func (a *Agent) Version() string { return a.version }

// Now returns this machine's time.
func (a *Agent) Now() time.Time { return a.now() }

// Log returns the log for the administrator.
func (a *Agent) Log() *slog.Logger { return a.log }

// Trust returns Options.Trust.
func (a *Agent) Trust() *pki.Trust { return a.trust }

// Dir returns Options.Dir.
func (a *Agent) Dir() *pki.Dir { return a.dir }

// SealKey returns the key for files in Dir that hold orders.
func (a *Agent) SealKey() seal.Key { return a.schedule.key }

// IsEmbedded reports whether the agent is that of a sub-overlord.
func (a *Agent) IsEmbedded() bool { return a.host != nil }

// Table returns the table of methods.
func (a *Agent) Table() *module.Table { return a.verifier.table() }

// Policy returns the machine's own policy, or nil.
func (a *Agent) Policy() *policy.Policy { return a.verifier.currentPolicy() }

// SetPolicy replaces the policy; nil allows everything.
func (a *Agent) SetPolicy(p *policy.Policy) {
	a.verifier.setPolicy(p)
	a.Review()
}

// SetTable replaces the table of methods. Accepted calls keep the method that they have.
func (a *Agent) SetTable(t *module.Table) { a.verifier.setTable(t) }

// AddOverlord allows sessions with an overlord that the machine has enrolled with.
func (a *Agent) AddOverlord(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.enrolled == nil {
		a.enrolled = make(map[string]bool)
	}
	a.enrolled[name] = true
}

// VerifyPeer decides at the end of a handshake whether a peer may have a session. It needs a valid,
// unrevoked certificate of an overlord that this machine accepts. It fits session.TLSOptions.Verify.
func (a *Agent) VerifyPeer(cs tls.ConnectionState) error {
	v, err := a.trust.Verify(cs.PeerCertificates, a.now())
	if err != nil {
		await.Notify(a.verifier.roster.doubted)
		return err
	}
	return a.Admit(v.Identity, v.Leaf)
}

// Admit returns a *call.Error if an overlord may not have a session.
func (a *Agent) Admit(id pki.Identity, leaf *x509.Certificate) error {
	if id.Role != pki.Overlord {
		return call.Errorf(call.Denied, "%s is not an overlord", id)
	}
	if l := a.verifier.revocations(); l != nil {
		if reason, revoked := l.Revoked(leaf); revoked {
			return call.Errorf(call.Revoked, "the certificate of %s was revoked: %s", id, reason)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.known(id.Name) {
		return nil
	}
	return call.Errorf(call.Denied, "this machine is not enrolled with %s", id)
}

// known reports whether the machine enrolled with an overlord, or with one that named it as a sharer. The
// caller holds a.mu.
func (a *Agent) known(overlord string) bool {
	if a.enrolled[overlord] {
		return true
	}
	for _, named := range a.sharers {
		for _, s := range named {
			if s.Name == overlord {
				return true
			}
		}
	}
	return false
}

// Serve runs one session on a connection whose handshake is complete, no matter which side dialled. It
// returns when the session is over, and the error is never nil. Running calls continue: see Drain.
func (a *Agent) Serve(ctx context.Context, conn *tls.Conn) error {
	_, err := a.ServeAndTell(ctx, conn, nil)
	return err
}

// ServeAndTell is Serve, and also reports whether HELLO was exchanged. onOpen may be nil.
func (a *Agent) ServeAndTell(ctx context.Context, conn *tls.Conn, onOpen func(peer string)) (opened bool, err error) {
	l := &Link{agent: a, ctx: ctx, answers: make(chan struct{}, maxAnswers), onOpen: onOpen}
	l.life, l.endLife = context.WithCancel(ctx)
	defer l.endLife()
	opt := a.opt
	opt.Hello, opt.Ready, opt.Handler = l.hello, l.ready, l
	s, err := session.New(conn, &opt)
	if err != nil {
		conn.Close()
		return false, err
	}
	l.session = s
	a.mu.Lock()
	a.served = append(a.served, l)
	a.mu.Unlock()

	err = s.Serve(ctx)
	l.wg.Wait()

	a.mu.Lock()
	defer a.mu.Unlock()
	a.served = slices.DeleteFunc(a.served, func(other *Link) bool { return other == l })
	return l.opened, err
}

// LinkOf returns the link of the session that a route was called with.
func (a *Agent) LinkOf(s *session.Session) *Link {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.served[slices.IndexFunc(a.served, func(l *Link) bool { return l.session == s })]
}

// HasSession reports whether there is a session with any overlord.
func (a *Agent) HasSession() bool { return len(a.allLinks()) > 0 }

// Connected reports whether there is a session with an overlord.
func (a *Agent) Connected(overlord string) bool { return a.Done(overlord) != nil }

// Done returns a channel that is closed when the newest session with an overlord ends, or nil.
func (a *Agent) Done(overlord string) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.links[overlord]; l != nil {
		return l.session.Done()
	}
	return nil
}

// FindLink returns the newest session with an overlord, or nil.
func (a *Agent) FindLink(overlord string) *Link {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.links[overlord]
}

// ListSessions returns the newest session with each overlord.
func (a *Agent) ListSessions() (sessions []*session.Session) {
	for _, l := range a.allLinks() {
		sessions = append(sessions, l.session)
	}
	return sessions
}

func (a *Agent) allLinks() []*Link {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := make([]*Link, 0, len(a.links))
	for _, l := range a.links {
		out = append(out, l)
	}
	return out
}

// attach makes l the session with its overlord. The old session gets GOAWAY, and its calls are
// refused from then on, so the job states that l reports stay true.
func (a *Agent) attach(l *Link) error {
	a.mu.Lock()
	if a.leaving {
		a.mu.Unlock()
		return errShuttingDown
	}
	old := a.links[l.peer]
	if a.links == nil {
		a.links = make(map[string]*Link)
	}
	a.links[l.peer] = l
	delete(a.dismissed, l.peer)
	a.mu.Unlock()
	if old != nil {
		old.session.Close(call.Conflict, "replaced by a newer session")
		old.replace()
	}
	return nil
}

func (a *Agent) detach(l *Link) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.links[l.peer] == l {
		delete(a.links, l.peer)
	}
}

var errShuttingDown = call.Errorf(call.Unavailable, "this machine's agent is shutting down")

// Drain refuses new calls and sessions, and leaves the calls that wait for their turn to the next process. It sends the
// overlords GOAWAY, and waits for the other calls. When ctx ends it cancels them, and waits up to 10 s more for them
// to end and deliver their results. The callers of Serve end the sessions. After that, Wait waits for the last call.
func (a *Agent) Drain(ctx context.Context) {
	postponed := a.workers.stop(errShuttingDown)
	a.mu.Lock()
	if !a.leaving {
		close(a.draining)
	}
	a.leaving = true
	a.mu.Unlock()
	for _, w := range postponed {
		a.turnAway(w, errShuttingDown)
	}
	a.endStreams()
	for _, l := range a.allLinks() {
		_ = l.session.Goaway(call.Unavailable, "this machine's agent is shutting down", 0) // fails only if the session is over
	}
	if a.workers.wait(ctx) == nil {
		return
	}
	gone := call.Errorf(call.Cancelled, "this machine's agent is shutting down")
	for _, w := range a.workers.cancelAll(gone) {
		a.turnAway(w, errShuttingDown)
	}
	_ = a.Wait(context.WithoutCancel(ctx), a.drainLimit) // bounded: an overlord may never take the results
}

// Wait returns when no call is running, or an error when limit passes or ctx ends. Call it after Drain.
func (a *Agent) Wait(ctx context.Context, limit time.Duration) error {
	ctx, stop := context.WithTimeoutCause(ctx, limit, fmt.Errorf("calls are still running after %s", limit))
	defer stop()
	return a.workers.wait(ctx)
}

// AdmitAny accepts any certificate under the root, unless it or its issuing CA is revoked.
func (a *Agent) AdmitAny(certs []*x509.Certificate) (pki.Verified, error) {
	v, err := a.trust.Verify(certs, a.now())
	if err != nil {
		return pki.Verified{}, err
	}
	if a.verifier.roster.now.Load() != nil {
		return pki.Verified{}, call.Errorf(call.Denied, "this machine has a roster, so it refuses XML-RPC calls, "+
			"which are not signed")
	}
	if a.listLost.Load() {
		return pki.Verified{}, call.Errorf(call.Unavailable, "this machine's revocation list is damaged, and no overlord has sent a new one yet")
	}
	if reason, revoked := a.verifier.revocations().Revoked(v.Leaf, v.Issuer); revoked {
		return pki.Verified{}, call.Errorf(call.Revoked, "the certificate of %s was revoked: %s", v.Identity, reason)
	}
	return v, nil
}

// IsOverlord reports whether id is an overlord that may have a session with this machine.
func (a *Agent) IsOverlord(id pki.Identity) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return id.Role == pki.Overlord && a.known(id.Name)
}
