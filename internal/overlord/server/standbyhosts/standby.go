package standbyhosts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"dominion/api/apierr"
	"dominion/call"
	"dominion/internal/deploy/install"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/sys/await"
	"dominion/internal/text/errkind"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Several hosts may run one overlord. They share its name, its store and all keys but the root's. One is
// active, and the others wait for the store (see store/postgres/lease.go). To machines, a takeover looks like a
// restart at another address.

const (
	keysEvery = time.Minute // how often a standby fetches keys: it must know the issuing CA when it takes over

	settleTime = 2 * time.Second // how long orders wait for the sessions of parked machines

	maxParked = 8 // connections of one machine: dead ones count until they time out
)

// yieldAfter is how long a host may be without its store before another one may have taken over.
const yieldAfter = 10 * time.Second

// ErrTakenOver ends a daemon whose store another host has taken over.
var ErrTakenOver = errors.New("another host of this overlord has taken over")

// ErrCutOff ends a daemon that cannot reach its store and may have been taken over.
var ErrCutOff = fmt.Errorf("the database has been unreachable for %s, and another host of this overlord may have "+
	"taken over; this host exits, so that machines and operators connect to that one", yieldAfter)

// WatchTakeover returns an error once another host has taken over, or may have. A host without its store
// must stop, or it would hold on to machines and operators that another host could serve.
func (hs *Host) WatchTakeover(ctx context.Context) error {
	look := hs.FollowChanges(ctx, time.Second)
	for {
		select {
		case <-hs.Storage.DB.Fenced():
			return ErrTakenOver
		case <-ctx.Done():
			return nil
		case <-look:
			if hs.Storage.DB.Away() > yieldAfter && hs.hasHosts() {
				return ErrCutOff
			}
		}
	}
}

// hasHosts reports whether another host is known to exist. A standby that joined this one fetches keys
// every keysEvery.
func (hs *Host) hasHosts() bool {
	asked := hs.askedKeys.Load()
	return hs.joinedTo != nil || asked != nil && time.Since(*asked) < 3*keysEvery
}

// standbyServer serves the port while another host is active. Its API tells clients to try another host.
// Machines complete their handshake and wait, so that a takeover is quick.
type standbyServer struct {
	hs   *Host
	port *port
	keys *keyring.Keys // Host.Keys is reloaded when the standby ends

	life context.Context //nolint:containedctx // ends when this host will not be active
	end  context.CancelFunc

	waiting sync.Map // maps a machine's *tls.Conn to its *x509.Certificate

	mu     sync.Mutex
	parked map[string]int // connections that wait here, by machine
	text   string         // why this host stands by
	stop   func()         // nil: the server was never opened
	closed chan struct{}  // closed by Admit, once the store is ours and the fleet is loaded
	over   *errgroup.Group
}

func (hs *Host) newStandbyServer(p *port) *standbyServer {
	r := &standbyServer{hs: hs, port: p, parked: make(map[string]int), closed: make(chan struct{})}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Leave closes the connections that still wait.
func (r *standbyServer) Leave() {
	if r == nil {
		return
	}
	r.end()
	r.hs.Background.Wait()
}

// onWait returns the callback that the store calls while it waits, or nil if this host cannot stand by.
func (r *standbyServer) onWait() func(string) {
	if r == nil {
		return nil
	}
	return r.standby
}

func (r *standbyServer) standby(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.text = text; r.stop == nil {
		r.open()
		r.hs.Log.Info("standing by", "name", r.hs.Config.Name, "address", r.port.Addr().String(), "why", text)
	}
}

// fetchKeysLoop fetches newer keys from the joined host until ctx ends.
func (r *standbyServer) fetchKeysLoop(ctx context.Context) {
	for r.keys.SleepWhileValid(ctx, keysEvery) {
		if err := r.hs.joinedTo.fetch(ctx, r.hs.Dir, ""); err != nil {
			r.hs.Log.Debug("cannot fetch newer keys from the other host", "error", err)
		} else if err := r.keys.ReadShared(); err != nil {
			r.hs.Log.Warn("cannot read the newer keys", "error", err)
		}
	}
}

func (r *standbyServer) open() {
	ctx, stop := context.WithCancel(context.Background())
	r.stop, r.over = stop, new(errgroup.Group)
	keys := r.hs.Keys
	r.keys = keys
	cert := func() (*tls.Certificate, error) { return keys.Server.Load(), nil }
	split := session.NewListener(r.port.view(), session.ListenOptions{
		Fleet: session.TLSOptions{Certificate: cert, Verify: mayWait(keys)},
		HTTP:  &session.TLSOptions{Certificate: cert, Verify: serving.LimitPeerCerts},
		Serve: func(_ context.Context, conn *tls.Conn) { r.parkConn(conn) }, Standby: true, Log: r.hs.Log,

		Balancers: r.hs.Config.Balancers(),
	})
	strangers := serving.NewConnLimit(func(net.Conn, []*x509.Certificate) bool { return false })
	api := &http.Server{
		Handler: serving.WithStallLimit(serving.WithReadDeadline(http.HandlerFunc(r.answer), serving.StrangerBody), serving.StallTimeout), ConnState: strangers.State,
		ReadHeaderTimeout: serving.HeaderTimeout, IdleTimeout: serving.IdleTimeout, MaxHeaderBytes: serving.MaxHeaderBytes, ErrorLog: serving.QuietLog(r.hs.Log),
	}
	context.AfterFunc(ctx, func() { api.Close() })
	r.over.Go(func() error {
		if r.hs.joinedTo != nil {
			r.fetchKeysLoop(ctx)
		} else {
			r.renewShared(ctx)
		}
		return nil
	})
	r.over.Go(func() error { r.closeExpiring(ctx); return nil })
	r.hs.Background.Go(func() { _ = split.Run(ctx) }) // returns when the last session that began here has ended
	r.over.Go(func() error { _ = api.Serve(split.HTTP()); return nil })
	if err := r.hs.Dir.UpdateFile(statedir.Address, []byte(r.port.Addr().String()+"\n")); err != nil {
		r.hs.Log.Warn("this standby host cannot write its address file", "error", err)
	}
	if sock, err := r.hs.ListenSocket(); err == nil {
		r.over.Go(func() error { _ = api.Serve(sock); return nil })
	} else {
		r.hs.Log.Warn("this standby host cannot open its local socket", "error", err)
	}
}

// mayWait admits our machines and this fleet's overlords. Revocations and the list of our sub-overlords
// are in the store, so wait checks them after the takeover.
func mayWait(k *keyring.Keys) func(tls.ConnectionState) error {
	trust, err := pki.NewTrust(k.NewestRoot())
	return func(cs tls.ConnectionState) error {
		if err != nil {
			return err
		}
		verify := func(certs []*x509.Certificate) (pki.Verified, error) { return trust.Verify(certs, time.Now()) }
		leaf := cs.PeerCertificates[0]
		if id, err := pki.IdentityOf(leaf); err == nil && id.Role == pki.Overlord {
			_, err := verify([]*x509.Certificate{leaf})
			return err
		}
		return k.VerifyMinion(leaf, verify)
	}
}

// answer tells a client that this host stands by, with details on the socket. It also serves probes, the
// install script, and keys and renewals to the other hosts.
func (r *standbyServer) answer(w http.ResponseWriter, req *http.Request) {
	if serving.IsProbe(req) {
		serving.AnswerProbe(w, req, false)
		return
	}
	if path := req.URL.Path; (path == PathKeys || path == pathRenew) && r.fromHost(req) {
		if path == PathKeys {
			r.hs.exchangeWithHost(w, req)
			r.serveKeys(w)
		} else {
			r.serveRenewal(w, req)
		}
		return
	}
	if req.URL.Path == install.Path {
		r.hs.serveScript(w, req, r.keys)
		return
	}
	err := call.Errorf(call.Unavailable, "this host of overlord/%s stands by; connect to the active host",
		r.hs.Config.Name)
	if req.TLS == nil { // details only on the socket: anybody can reach the port
		r.mu.Lock()
		err = call.Errorf(call.Unavailable, "this host of overlord/%s stands by, with %d machines ready to fail "+
			"over: %s", r.hs.Config.Name, r.countReady(), r.text)
		r.mu.Unlock()
	}
	if refuse := connect.NewErrorWriter(); refuse.IsSupported(req) {
		out, _ := apierr.ToPeer(errkind.Mark(err, errkind.Standby))
		_ = refuse.Write(w, req, out)
		return
	}
	http.Error(w, err.Detail, http.StatusServiceUnavailable)
}

// parkConn keeps a machine's connection until this host is active, and then serves it.
func (r *standbyServer) parkConn(conn *tls.Conn) {
	id, err := pki.IdentityOf(conn.ConnectionState().PeerCertificates[0])
	if err == nil {
		err = r.countParked(id.Name, 1)
	}
	if err == nil {
		stay := context.AfterFunc(r.life, func() { conn.Close() })
		r.waiting.Store(conn, conn.ConnectionState().PeerCertificates[0])
		err = session.Hold(conn, r.closed)
		r.waiting.Delete(conn)
		stay()
		_ = r.countParked(id.Name, -1)
	}
	if err != nil {
		r.hs.Log.Debug("a machine's standby connection closed", "from", conn.RemoteAddr().String(), "error", err)
		return
	}
	if err := r.hs.access.VerifyMinion(conn.ConnectionState()); err != nil {
		r.hs.Log.Info("connection refused", "from", conn.RemoteAddr().String(), "error", err)
		return
	}
	r.hs.serve(conn)
}

// closeExpiring closes the connections whose certificate is about to expire, until ctx ends. The machine
// reconnects with its renewed certificate. The old one would be refused at a takeover.
func (r *standbyServer) closeExpiring(ctx context.Context) {
	for range await.Ticks(ctx, keyring.RenewEvery) {
		r.waiting.Range(func(conn, cert any) bool {
			if time.Until(cert.(*x509.Certificate).NotAfter) < 2*keyring.RenewEvery {
				conn.(*tls.Conn).Close()
			}
			return true
		})
	}
}

// countReady counts the machines that wait with a valid certificate. The others would be refused.
func (r *standbyServer) countReady() int {
	names := make(map[pki.Identity]bool)
	for _, shown := range r.waiting.Range {
		cert := shown.(*x509.Certificate)
		if id, err := pki.IdentityOf(cert); err == nil && time.Now().Before(cert.NotAfter) {
			names[id] = true
		}
	}
	return len(names)
}

// countParked adds n to a machine's count of waiting connections, up to maxParked.
func (r *standbyServer) countParked(machine string, n int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parked[machine]+n > maxParked {
		return fmt.Errorf("%s already has %d standby connections, which is the limit", machine, maxParked)
	}
	if r.parked[machine] += n; r.parked[machine] == 0 {
		delete(r.parked, machine)
	}
	return nil
}

// Admit starts the sessions of the waiting machines and returns their names.
func (r *standbyServer) Admit() []string {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.closed)
	return slices.Collect(maps.Keys(r.parked))
}

// AwaitSessions waits briefly for the sessions of the machines that waited for this host. An immediate
// order would miss them otherwise.
func (hs *Host) AwaitSessions(ctx context.Context, machines []string) {
	ctx, stop := context.WithTimeout(ctx, settleTime)
	defer stop()
	for _, m := range machines {
		if here := hs.Fleet.Arrival(m); here != nil { // nil: it is no longer enrolled
			select {
			case <-here:
			case <-ctx.Done():
				return
			}
		}
	}
}

// close frees the port for the active overlord. It reports whether this host stood by.
func (r *standbyServer) close() bool {
	r.mu.Lock()
	stop := r.stop
	r.mu.Unlock()
	if stop == nil {
		return false
	}
	stop()
	_ = r.over.Wait() // they return no errors
	return true
}

// AwaitStore opens the store. While another host has it, this one stands by on ln.
func (hs *Host) AwaitStore(ctx context.Context, ln net.Listener) (err error) {
	if p, ok := ln.(*port); ok && hs.Parent == nil {
		hs.Standby = hs.newStandbyServer(p)
	}
	hs.Storage, err = storage.Open(ctx, hs.Config, hs.Dir, hs.Keys, hs.Log, hs.Standby.onWait(), hs.Tasks.NoteChange)
	if hs.Standby != nil && hs.Standby.close() && err == nil {
		err = hs.LoadKeys() // they may have been renewed meanwhile
	}
	hs.settings.applyInherited(&hs.Config) // A standby has gone on inheriting until now.
	return err
}
