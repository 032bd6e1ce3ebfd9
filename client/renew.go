package client

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
)

const (
	renewLook  = time.Hour        // between checks of the certificate on an idle connection
	renewAgain = 10 * time.Minute // before a failed renewal is retried
	earlyWait  = 4 * time.Second  // for a renewal that is not due yet, which must not hold up a command for long

	lockTries, lockWait = 50, 100 * time.Millisecond // for another process that writes the context
)

// renewal keeps the certificate of a context fresh for as long as a connection lives.
type renewal struct {
	clock func() time.Time
	stop  func() // stops the periodic checks and waits for them; nil: none run

	mu    sync.Mutex // held during a renewal; guards tried
	tried time.Time  // time of the last failed renewal
}

// startRenewalChecks checks the certificate periodically until Close, because a program may only read one stream
// for months. It holds c weakly, so an abandoned Conn can be garbage collected.
func (c *Conn) startRenewalChecks(ctx context.Context) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	done, kept := make(chan struct{}), weak.Make(c)
	c.renewal.stop = func() { end(); <-done }
	go func() {
		defer close(done)
		tick := time.NewTicker(renewLook)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-life.Done():
				return
			}
			c := kept.Value()
			if c == nil {
				return
			}
			_ = c.renewIfDue(life) // the next request reports the error
		}
	}()
}

// renewalKey marks the context of the request that renews a certificate.
type renewalKey struct{}

// renewIfDue renews the certificate once it is renewable. While the certificate is valid, a failed renewal only sets a
// warning, and does so only once the certificate is due.
func (c *Conn) renewIfDue(ctx context.Context) error {
	if c.context == nil || ctx.Value(renewalKey{}) != nil ||
		!pki.IsRenewable(c.context.certificate().Leaf, c.renewal.clock()) {
		return nil
	}
	r := &c.renewal
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock()
	if pki.IsRenewable(c.context.certificate().Leaf, now) {
		c.reload() // another process may have renewed it, or logged in again
	}
	leaf := c.context.certificate().Leaf
	if !pki.IsRenewable(leaf, now) {
		c.warning.Store("")
		return nil
	}
	if pki.IsSignOn(leaf) {
		if now.After(leaf.NotAfter) {
			return call.Errorf(call.Denied, "the login of %s expired at %s; run: dominion login --sso",
				c.context.Operator, leaf.NotAfter.UTC().Format(time.RFC3339))
		}
		return nil
	}
	if now.After(leaf.NotAfter) {
		return call.Errorf(call.Denied, "the certificate of operator %s expired on %s; get a token with: dominion operator add %s, and use it with: dominion login",
			c.context.Operator, leaf.NotAfter.UTC().Format(time.RFC3339), c.context.Operator)
	}
	if since := now.Sub(r.tried); since >= 0 && since < renewAgain {
		return nil
	}
	if !pki.Due(leaf, now) {
		r.tried = now
		_ = c.renewNow(ctx, earlyWait) // A later command tries again.
		return nil
	}

	err := c.renewNow(ctx, dialWait)
	switch {
	case err == nil:
		c.warning.Store("")
		return nil
	case ctx.Err() != nil:
		return err
	}
	r.tried = now
	c.warning.Store(fmt.Sprintf("the operator's certificate could not be renewed, and expires on %s: %v",
		leaf.NotAfter.UTC().Format(time.RFC3339), err))
	return nil
}

// reload switches to the key and certificate on disk if they are fresher. It ignores unreadable files,
// which a concurrent login can cause.
func (c *Conn) reload() {
	kept := &Context{Name: c.context.Name, Pin: c.context.Pin, Operator: c.context.Operator, dir: c.context.dir}
	if _, err := kept.load(); err != nil {
		return
	}
	if cert := kept.certificate(); fresher(cert.Leaf, c.context.certificate().Leaf, c.renewal.clock()) {
		c.context.use(cert)
		c.transports.renew()
	}
}

// fresher reports whether cert should replace than. The expiry alone cannot decide: a certificate issued
// by a fast clock may end later than a good one, but not be valid yet.
func fresher(cert, than *x509.Certificate, now time.Time) bool {
	if due := pki.Due(cert, now); due != pki.Due(than, now) {
		return !due
	}
	return cert.NotAfter.After(than.NotAfter)
}

// renewNow gets a new certificate for the current key.
func (c *Conn) renewNow(ctx context.Context, limit time.Duration) error {
	cert := c.context.certificate()
	key, ok := cert.PrivateKey.(crypto.Signer)
	if !ok {
		return errors.New("the operator's key cannot be used for signing")
	}
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: c.context.Operator}, key)
	if err != nil {
		return err
	}
	ctx = context.WithValue(ctx, renewalKey{}, true)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %s", limit))
	defer cancel()
	at := c
	if c.context.home != c.context.Overlord { // a sub-overlord cannot renew certificates
		oc := c.context
		home := &Context{
			Name: oc.Name, Overlord: oc.home, Pin: oc.Pin, Operator: oc.Operator, proxy: oc.proxy, dir: oc.dir, home: oc.home,
		}
		if at, err = openContext(home); err != nil {
			return err
		}
		defer at.Close()
		at.transports.fresh = nil
	}
	resp, err := at.Admin.RenewOperator(ctx, &apipb.RenewOperatorRequest{Csr: csr})
	if err != nil {
		return err
	}
	chain, err := pki.ParseChain(resp.GetChain())
	if err != nil {
		return err
	}
	if leaf, now := chain[0], c.renewal.clock(); pki.Due(leaf, now) {
		return fmt.Errorf("the overlord issued a certificate that is valid from %s until %s, but this computer's "+
			"clock shows %s; check both clocks",
			leaf.NotBefore.UTC().Format(time.RFC3339), leaf.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	if chain[0].Equal(cert.Leaf) { // The overlord finds it too young.
		return nil
	}
	if err := c.context.set(c.trust, key, chain); err != nil {
		return err
	}
	c.transports.renew()
	return c.context.saveRenewed(key, chain, c.trust.Root(), c.renewal.clock())
}

// saveRenewed writes a renewed certificate, unless the directory has a fresher one, or another key from a new
// login. It also writes the newest root seen, because the root is periodically re-signed with the same
// key.
func (c *Context) saveRenewed(
	key crypto.Signer, chain []*x509.Certificate, root *x509.Certificate, now time.Time,
) error {
	d, err := lockContext(c.dir)
	if err != nil {
		return err
	}
	defer d.Close() // WriteFile has synced
	kept, err := loadKey(d)
	if err != nil {
		return err
	}
	if !isKeyOf(kept, key.Public()) {
		return nil
	}
	if old, err := readCerts(d, certFile); err == nil && fresher(old[0], chain[0], now) && isKeyOf(key, old[0].PublicKey) {
		return nil
	}
	return errors.Join(d.WriteFile(rootFile, pki.MarshalCerts(root)), d.WriteFile(certFile, pki.MarshalCerts(chain...)))
}

// lockContext opens and locks a context's directory for writing. Close it soon: other processes wait.
func lockContext(dir string) (*pki.Dir, error) {
	d, err := pki.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		if err = d.Lock(); err == nil {
			return d, nil
		}
		if try == lockTries || !errors.Is(err, pki.ErrLocked) {
			return nil, errors.Join(err, d.Close())
		}
		time.Sleep(lockWait)
	}
}

// transports sends requests over connections opened with the newest certificate. An open connection keeps
// its certificate, and HTTP/2 would reuse it for as long as it carries a stream. Once that certificate
// expired, every other request would be refused.
type transports struct {
	fresh func(context.Context) error // renews the certificate if due; nil without a certificate
	// onAnnounced gets the first apipb.AddressHeader, even an empty one, and each that differs. It may be nil.
	onAnnounced   func(addresses string)
	announced     atomic.Value
	onUnconfirmed func(sites string)     // onUnconfirmed gets each apipb.UnconfirmedHeader. It may be nil.
	roster        atomic.Pointer[string] // It is the last roster.Header, and nil before the first answer.
	isFlat        atomic.Bool            // isFlat has the last apipb.FlatHeader.

	uploads  *uploads // uploads is nil on the socket.
	distance distance

	mu     sync.Mutex
	newest *http.Transport
	former []*http.Transport // these may still carry streams
}

// RoundTrip implements http.RoundTripper.
func (t *transports) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.fresh != nil {
		if err := t.fresh(r.Context()); err != nil {
			if r.Body != nil {
				_ = r.Body.Close() // as a RoundTripper must; nothing was sent
			}
			return nil, err
		}
	}
	t.mu.Lock()
	newest := t.newest
	t.mu.Unlock()
	resp, err := t.send(newest, r)
	if err == nil && resp.StatusCode == http.StatusOK && strings.HasPrefix(r.URL.Path, "/dominion.") {
		t.roster.Store(new(resp.Header.Get(roster.Header)))
		t.isFlat.Store(resp.Header.Get(apipb.FlatHeader) == "1")
	}
	if err == nil && t.onUnconfirmed != nil && resp.Header.Get(apipb.UnconfirmedHeader) != "" {
		sites := slices.Sorted(slices.Values(resp.Header.Values(apipb.UnconfirmedHeader)))
		t.onUnconfirmed(truncate.Line(strings.Join(slices.Compact(sites), ", "), 500))
	}
	if err == nil && t.onAnnounced != nil {
		if addresses := resp.Header.Get(apipb.AddressHeader); t.announced.Swap(addresses) != addresses {
			t.onAnnounced(addresses)
		}
	}
	return resp, err
}

// renew makes later requests use new connections.
func (t *transports) renew() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.former = append(t.former, t.newest)
	t.newest = t.newest.Clone()
	t.uploads.renew()
	for _, old := range t.former {
		old.CloseIdleConnections()
	}
}

// CloseIdleConnections closes the connections that carry no stream.
func (t *transports) CloseIdleConnections() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, old := range t.former {
		old.CloseIdleConnections()
	}
	t.newest.CloseIdleConnections()
	t.uploads.renew()
}
