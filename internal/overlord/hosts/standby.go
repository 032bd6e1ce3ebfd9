package hosts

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
	"dominion/internal/install"
	"dominion/internal/overlord/keyring"
	"dominion/internal/overlord/serving"
	"dominion/internal/overlord/statedir"
	"dominion/internal/overlord/storage"
	"dominion/internal/pki"
	"dominion/internal/session"
)

// Several hosts may run one overlord: they have its name, its store and its keys, all but
// the root's. One of them is active; the others wait for the store (package store, lease.go).
// To machines, taking over looks like a restart at another address.

const (
	keysEvery = time.Minute // while standing by: who takes over refuses machines whose issuing CA it does not know

	settleTime = 2 * time.Second // for the sessions of those who waited, before orders are taken

	maxParked = 8 // connections of one machine: those that it lost without a word count for a while
)

// yieldAfter is how long a host sees no store until another one may have taken over.
const yieldAfter = 10 * time.Second

// ErrTakenOver ends a daemon whose store another host has taken over.
var ErrTakenOver = errors.New("another host of this overlord has taken over")

// ErrCutOff ends one that may have been taken over without its knowing.
var ErrCutOff = fmt.Errorf("the database has been away for %s, and another host of this overlord may have taken over; this one ends, so that machines and operators go there", yieldAfter)

// WatchTakeover ends a host that another one has replaced, or may have: where the store is not
// seen, machines and operators would stay that could be served elsewhere.
func (hs *Host) WatchTakeover(ctx context.Context) error {
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for {
		select {
		case <-hs.Storage.DB.Fenced():
			return ErrTakenOver
		case <-ctx.Done():
			return nil
		case <-look.C:
			if hs.Storage.DB.Away() > yieldAfter && hs.hasHosts() {
				return ErrCutOff
			}
		}
	}
}

// hasHosts reports whether another host of this overlord stands by, as far as this one knows:
// one that joined it asks for keys each keysEvery.
func (hs *Host) hasHosts() bool {
	asked := hs.askedKeys.Load()
	return hs.joinedTo != nil || asked != nil && time.Since(*asked) < 3*keysEvery
}

// standbyServer is what a host serves while another one is active: the API says who is, and
// machines that come have their handshake done and wait, so that taking over is quick.
type standbyServer struct {
	hs   *Host
	port *port
	keys *keyring.Keys // they are read anew when the waiting is over

	life context.Context //nolint:containedctx // ends when this host will not be active
	end  context.CancelFunc

	waiting sync.Map // *tls.Conn of a machine to the *x509.Certificate that it showed

	mu     sync.Mutex
	parked map[string]int // connections that wait here, by machine
	text   string         // why it waits
	stop   func()         // nil: it is closed
	closed chan struct{}  // by admit, when the store is ours and the fleet is known
	over   *errgroup.Group
}

func (hs *Host) newStandbyServer(p *port) *standbyServer {
	r := &standbyServer{hs: hs, port: p, parked: make(map[string]int), closed: make(chan struct{})}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Leave sends those away who still wait.
func (r *standbyServer) Leave() {
	if r == nil {
		return
	}
	r.end()
	r.hs.Background.Wait()
}

// onWait returns what the store tells why it is not ours; nil: there is no waiting.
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

// renew gets newer keys until ctx ends.
func (r *standbyServer) renew(ctx context.Context) {
	for r.keys.SleepWhileValid(ctx, keysEvery) {
		if err := r.hs.joinedTo.fetch(ctx, r.hs.Dir, ""); err != nil {
			r.hs.Log.Debug("no newer keys", "error", err)
		} else if err := r.keys.ReadShared(); err != nil {
			r.hs.Log.Warn("newer keys not read", "error", err)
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
		Serve: func(_ context.Context, conn *tls.Conn) { r.wait(conn) }, Standby: true, Log: r.hs.Log,
	})
	strangers := serving.NewConnLimit(func(net.Conn, []*x509.Certificate) bool { return false })
	api := &http.Server{
		Handler: http.HandlerFunc(r.answer), ConnState: strangers.State,
		ReadHeaderTimeout: serving.HeaderTimeout, IdleTimeout: serving.IdleTimeout, ErrorLog: serving.QuietLog(r.hs.Log),
	}
	context.AfterFunc(ctx, func() { api.Close() })
	r.over.Go(func() error {
		if r.hs.joinedTo != nil {
			r.renew(ctx)
		} else {
			r.renewShared(ctx)
		}
		return nil
	})
	r.over.Go(func() error { r.closeExpiring(ctx); return nil })
	r.hs.Background.Go(func() { _ = split.Run(ctx) }) // until the last session that began here has ended
	r.over.Go(func() error { _ = api.Serve(split.HTTP()); return nil })
	if err := r.hs.Dir.WriteFile(statedir.Address, []byte(r.port.Addr().String()+"\n")); err != nil {
		r.hs.Log.Warn("standing by without telling the address", "error", err)
	}
	if sock, err := r.hs.ListenSocket(); err == nil {
		r.over.Go(func() error { _ = api.Serve(sock); return nil })
	} else {
		r.hs.Log.Warn("standing by without a socket", "error", err)
	}
}

// mayWait admits machines with a certificate of ours, and overlords of this fleet. Whether a
// certificate was revoked, and which overlords are below us, is looked at when they are let
// in: it is in the store.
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

// answer tells an operator's program that another host is the active one, and on this
// host more about it. The other hosts get what only the root's key can renew.
func (r *standbyServer) answer(w http.ResponseWriter, req *http.Request) {
	if path := req.URL.Path; (path == PathKeys || path == pathRenew) && r.fromHost(req) {
		if path == PathKeys {
			r.hs.Addresses.exchange(w, req)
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
	err := call.Errorf(call.Unavailable, "this host of overlord/%s stands by; ask another one", r.hs.Config.Name)
	if req.TLS == nil { // by the socket; anybody can ask at the port
		r.mu.Lock()
		err = call.Errorf(call.Unavailable, "this host of overlord/%s stands by, with %d machines ready to change over: %s", r.hs.Config.Name, r.ready(), r.text)
		r.mu.Unlock()
	}
	if refuse := connect.NewErrorWriter(); refuse.IsSupported(req) {
		out, _ := apierr.ToPeer(err)
		_ = refuse.Write(w, req, out)
		return
	}
	http.Error(w, err.Detail, http.StatusServiceUnavailable)
}

// wait keeps a machine's connection until this host is active, and then serves it.
func (r *standbyServer) wait(conn *tls.Conn) {
	id, err := pki.IdentityOf(conn.ConnectionState().PeerCertificates[0])
	if err == nil {
		err = r.park(id.Name, 1)
	}
	if err == nil {
		stay := context.AfterFunc(r.life, func() { conn.Close() })
		r.waiting.Store(conn, conn.ConnectionState().PeerCertificates[0])
		err = session.Hold(conn, r.closed)
		r.waiting.Delete(conn)
		stay()
		_ = r.park(id.Name, -1)
	}
	if err != nil {
		r.hs.Log.Debug("a machine waits no more", "from", conn.RemoteAddr().String(), "error", err)
		return
	}
	if err := r.hs.access.VerifyMinion(conn.ConnectionState()); err != nil {
		r.hs.Log.Info("connection refused", "from", conn.RemoteAddr().String(), "error", err)
		return
	}
	r.hs.serve(conn)
}

// closeExpiring closes, until ctx ends, the connections whose certificate is about to end: the
// machine has another one by then, and comes again with that. With the old one it would be
// refused when this host takes over.
func (r *standbyServer) closeExpiring(ctx context.Context) {
	tick := time.NewTicker(keyring.RenewEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		r.waiting.Range(func(conn, cert any) bool {
			if time.Until(cert.(*x509.Certificate).NotAfter) < 2*keyring.RenewEvery {
				conn.(*tls.Conn).Close()
			}
			return true
		})
	}
}

// ready counts the machines that wait with a valid certificate. The others would be refused.
func (r *standbyServer) ready() int {
	names := make(map[pki.Identity]bool)
	for _, shown := range r.waiting.Range {
		cert := shown.(*x509.Certificate)
		if id, err := pki.IdentityOf(cert); err == nil && time.Now().Before(cert.NotAfter) {
			names[id] = true
		}
	}
	return len(names)
}

// park counts a connection of a machine, or takes it back.
func (r *standbyServer) park(machine string, n int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parked[machine]+n > maxParked {
		return fmt.Errorf("%s has %d connections that wait", machine, maxParked)
	}
	if r.parked[machine] += n; r.parked[machine] == 0 {
		delete(r.parked, machine)
	}
	return nil
}

// Admit has the machines that wait here served, and gives their names.
func (r *standbyServer) Admit() []string {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.closed)
	return slices.Collect(maps.Keys(r.parked))
}

// AwaitSessions waits a moment for the sessions of machines that waited for this host: an order
// that is given at once would miss them.
func (hs *Host) AwaitSessions(ctx context.Context, machines []string) {
	ctx, stop := context.WithTimeout(ctx, settleTime)
	defer stop()
	for _, m := range machines {
		if here := hs.Fleet.Arrival(m); here != nil { // else it is not enrolled any more
			select {
			case <-here:
			case <-ctx.Done():
				return
			}
		}
	}
}

// close ends the waiting: the port is free for the listener of an active overlord. It
// says whether there was any.
func (r *standbyServer) close() bool {
	r.mu.Lock()
	stop := r.stop
	r.mu.Unlock()
	if stop == nil {
		return false
	}
	stop()
	_ = r.over.Wait() // they give none
	return true
}

// AwaitStore opens the store. While another host has it, this one stands by on ln.
func (hs *Host) AwaitStore(ctx context.Context, ln net.Listener) (err error) {
	if p, ok := ln.(*port); ok && hs.Parent == nil {
		hs.Standby = hs.newStandbyServer(p)
	}
	hs.Storage, err = storage.Open(ctx, hs.Config, hs.Dir, hs.Keys, hs.Log, hs.Standby.onWait())
	if hs.Standby != nil && hs.Standby.close() && err == nil {
		err = hs.LoadKeys() // they may have been renewed meanwhile
	}
	return err
}
