package overlord

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/await"
	"dominion/internal/hosturl"
	"dominion/internal/pki"
	"dominion/internal/truncate"
)

const (
	fileJoined = "joined" // JSON: joined; of a host that joined another
	pathKeys   = "/keys"  // of the API: what a standby needs

	maxKeys      = 1 << 20 // bytes of the answer
	keysTime     = 10 * time.Second
	joinPatience = 5 * time.Second
)

// joined is where a standby got its keys.
type joined struct {
	Address string `json:"address"` // host:port
	Pin     string `json:"pin"`     // of the root

	book *addressBook
}

// rootAway says where the root's key is; empty: it was not said that it is away.
func (j *joined) rootAway() string {
	if j == nil {
		return ""
	}
	return "the host that this one joined (" + j.Address + "): when that stands by, stop this one and it takes over"
}

// sharedFiles are what the hosts of an overlord have in common. tls.crt is the last: a
// directory that has it has them all. The root's key is not among them, nor is that of
// the local operator.
func sharedFiles() []string {
	return []string{fileRootCert, fileIssuingKey, fileIssuingCert, fileFormer, fileLogKey, fileLogCrt, fileCheckpoint, fileTLSKey, fileTLSCert}
}

// giveKeys answers a host that joins this overlord with a token of its name, or that is
// one of its hosts already.
func (o *Overlord) giveKeys(w http.ResponseWriter, r *http.Request) {
	if !o.joining.TryLock() { // hosts join once in years, and anybody can ask
		http.Error(w, "another host is joining; ask again", http.StatusServiceUnavailable)
		return
	}
	defer o.joining.Unlock()
	if err := o.mayJoin(r); err != nil {
		if more, ok := o.refusals.Take(); ok {
			o.log.Warn("a host may not join", "from", r.RemoteAddr, "error", err, "not_told_before", more)
		}
		http.Error(w, errorText(err), http.StatusForbidden)
		return
	}
	o.addresses.exchange(w, r)
	files := make(map[string][]byte)
	for _, name := range sharedFiles() {
		b, err := o.dir.ReadFile(name)
		switch {
		case name == fileLogCrt:
			b, err = o.storage.logKeyStatement(), nil
		case errors.Is(err, fs.ErrNotExist) && (name == fileFormer || name == fileCheckpoint):
			continue
		}
		if err != nil {
			o.log.Error("keys not given", "to", r.RemoteAddr, "error", err)
			http.Error(w, "a file of the overlord cannot be read", http.StatusInternalServerError)
			return
		}
		files[name] = b
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(files); err != nil {
		o.log.Warn("keys not given", "to", r.RemoteAddr, "error", err)
	}
	now := time.Now()
	o.askedKeys.Store(&now)
	o.hosted.standbys.Store(ipOf(r.RemoteAddr), true)
}

func errorText(err error) string {
	if e, ok := errors.AsType[*call.Error](err); ok {
		return e.Detail
	}
	return err.Error()
}

func (o *Overlord) mayJoin(r *http.Request) error {
	me := pki.Identity{Role: pki.Overlord, Name: o.cfg.Name}
	switch {
	case o.cfg.Store == "" || o.parent != nil:
		return call.Errorf(call.Invalid, "overlord/%s has its store to itself; several hosts need one in a PostgreSQL database, and no parent", o.cfg.Name)
	case r.Method != http.MethodPost || r.TLS == nil:
		return call.Errorf(call.Denied, "it takes a token")
	case len(r.TLS.PeerCertificates) > 0:
		v, err := o.trust.Verify(r.TLS.PeerCertificates, hostTime(r.TLS.PeerCertificates[0]))
		if err == nil {
			err = o.notRevoked(v)
		}
		if err == nil && v.Identity != me {
			err = call.Errorf(call.Denied, "%s is not a host of %s", v.Identity, me)
		}
		return err
	}
	token := bearer(r)
	if token == "" {
		return call.Errorf(call.Denied, "it takes a token")
	}
	source, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return err
	}
	return o.registrar.Join(r.Context(), me, token, source.Addr())
}

// hostTime is for when the certificate of another host has to hold: now, or when it begins. One
// that a clock made which was ahead proves as well who shows it, and he comes for a better one.
func hostTime(leaf *x509.Certificate) time.Time {
	if now := time.Now(); !now.Before(leaf.NotBefore) {
		return now
	}
	return leaf.NotBefore
}

// join gets the keys of the overlord that this host is to be another one of, or newer
// ones; nil: it has the root's key. With keys at hand it goes on when nobody can be asked.
func join(ctx context.Context, o *Overlord) (*joined, error) {
	from := &joined{book: o.addresses}
	_, missing := o.dir.Root().Stat(fileRootKey)
	switch b, err := o.dir.ReadFile(fileJoined); {
	case err == nil && missing == nil: // it was restored to this host
		return nil, nil
	case err == nil:
		if err := json.Unmarshal(b, from); err != nil {
			return nil, fmt.Errorf("read %s: %w", fileJoined, err)
		}
		if o.cfg.Join != "" {
			from.Address = o.cfg.Join
		}
		if err := from.fetch(ctx, o.dir, ""); err != nil {
			o.log.Info("no newer keys from the other host; going on with those at hand", "address", from.Address, "error", err)
		}
		return from, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case o.cfg.Join == "":
		return nil, nil
	}
	if err := fresh(o.dir, "join"); err != nil {
		return nil, err
	}
	from.Address, from.Pin = o.cfg.Join, o.cfg.Pin
	if err := from.first(ctx, o); err != nil {
		return nil, err
	}
	b, err := json.Marshal(from)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", fileJoined, err)
	}
	o.log.Info("joined; this host has all keys but the root's", "address", from.Address)
	return from, o.dir.WriteFile(fileJoined, b)
}

// first gets the keys with a token, and asks again while the other host is not reached.
func (j joined) first(ctx context.Context, o *Overlord) error {
	token, err := joinToken(o.cfg)
	if err != nil {
		return err
	}
	if token == "" {
		return fmt.Errorf("join: it takes a token; on the other host: dominion token create --role overlord --name NAME, with its own NAME")
	}
	for said := ""; ; {
		err := j.fetch(ctx, o.dir, token)
		if err == nil {
			return nil
		}
		if _, refused := errors.AsType[*call.Error](err); refused || errors.Is(err, pki.ErrUntrusted) {
			return fmt.Errorf("join %s: %w", j.Address, err)
		}
		if err.Error() != said {
			said = err.Error()
			o.log.Warn("the other host is not reached; asking again", "address", j.Address, "error", err)
		}
		if err := await.Sleep(ctx, joinPatience); err != nil {
			return err
		}
	}
}

// fetch gets the files that hosts have in common, and writes them. Without a token this
// host shows the certificate that it has.
func (j joined) fetch(ctx context.Context, dir *pki.Dir, token string) error {
	b, err := j.ask(ctx, dir, pathKeys, token, nil)
	if err != nil {
		return err
	}
	return keepKeys(dir, j.Pin, b)
}

// ask sends one request to the other host. An error is a *call.Error when that refuses.
func (j joined) ask(ctx context.Context, dir *pki.Dir, path, token string, body []byte) ([]byte, error) {
	ctx, stop := context.WithTimeout(ctx, keysTime)
	defer stop()
	cfg, err := j.tls(dir, token == "")
	if err != nil {
		return nil, err
	}
	t := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
	defer t.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, hosturl.HTTPS(j.Address)+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	req.Header.Set(headerHosts, j.book.own())
	resp, err := (&http.Client{Transport: t}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxKeys))
	if err != nil {
		return nil, err
	}
	switch resp.StatusCode {
	case http.StatusOK:
		j.book.learn(resp.Header)
		return b, nil
	case http.StatusForbidden:
		return nil, call.Errorf(call.Denied, "%s", strings.TrimSpace(truncate.Bytes(string(b), 1000)))
	case http.StatusServiceUnavailable:
		return nil, fmt.Errorf("it answers %q; if its program is older than this one's, install this one there, or stop this host so that it takes over", strings.TrimSpace(truncate.Bytes(string(b), 200)))
	}
	return nil, fmt.Errorf("it answers %s: %s", resp.Status, strings.TrimSpace(truncate.Bytes(string(b), 200)))
}

// tls shows the certificate that this host has, if it is to, and wants to see one of the
// same overlord then: another one would give its own keys.
func (j joined) tls(dir *pki.Dir, show bool) (*tls.Config, error) {
	trust, err := pki.TrustPin(j.Pin)
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it, stricter
		VerifyConnection: trust.VerifyOverlord(""),
	}
	if !show {
		return cfg, nil
	}
	cert, err := ownCertificate(dir)
	if err != nil {
		return nil, err
	}
	id, err := pki.IdentityOf(cert.Leaf)
	if err != nil {
		return nil, err
	}
	cfg.Certificates, cfg.VerifyConnection = []tls.Certificate{cert}, trust.VerifyOverlord(id.Name)
	return cfg, nil
}

func ownCertificate(dir *pki.Dir) (tls.Certificate, error) {
	cert, err := dir.ReadFile(fileTLSCert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := dir.ReadFile(fileTLSKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// keepKeys checks what another host gave, and writes it.
func keepKeys(dir *pki.Dir, pin string, answer []byte) error {
	var files map[string][]byte
	if err := json.Unmarshal(answer, &files); err != nil {
		return fmt.Errorf("read what the other host gives: %w", err)
	}
	root, err := pki.ParseCerts(files[fileRootCert])
	if err != nil || pki.Pin(root[0]) != pin {
		return fmt.Errorf("%w: the other host gives another root than the pin's", pki.ErrUntrusted)
	}
	for key, cert := range map[string]string{fileIssuingKey: fileIssuingCert, fileTLSKey: fileTLSCert} {
		if _, err := tls.X509KeyPair(files[cert], files[key]); err != nil { // as when they are just being renewed
			return fmt.Errorf("the other host gives a %s that does not fit its key: %w", cert, err)
		}
	}
	came, err := pki.ParseCerts(files[fileIssuingCert])
	if err != nil {
		return fmt.Errorf("the other host gives an issuing CA that cannot be read: %w", err)
	}
	if stale(dir, came[0], time.Now()) {
		return errors.New("the other host gives keys that are to be renewed, and those at hand are not; is its clock wrong?")
	}
	for _, name := range sharedFiles() {
		b, there := files[name]
		old, err := dir.ReadFile(name)
		if !there && err != nil && name != fileFormer && name != fileCheckpoint { // a host that stands by gives what it may have renewed
			return fmt.Errorf("the other host gives no %s", name)
		}
		if !there || err == nil && bytes.Equal(old, b) {
			continue
		}
		if err := dir.WriteFile(name, b); err != nil {
			return err
		}
	}
	return nil
}

// stale reports whether an issuing CA is to be renewed, and that at hand is not.
func stale(dir *pki.Dir, came *x509.Certificate, now time.Time) bool {
	b, err := dir.ReadFile(fileIssuingCert)
	if err != nil || !pki.Due(came, now) {
		return false
	}
	have, err := pki.ParseCerts(b)
	return err == nil && !pki.Due(have[0], now)
}

// loadSharedKeys reads the keys of a host that joined another one: all but the root's.
func loadSharedKeys(dir *pki.Dir, c Config) (*keys, error) {
	k := &keys{dir: dir, name: c.Name}
	b, err := dir.ReadFile(fileRootCert)
	if err != nil {
		return nil, err
	}
	root, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", fileRootCert, err)
	}
	k.rootCert = root[0]
	if err := k.loadLogKey(); err != nil {
		return nil, err
	}
	return k, k.readShared()
}

// readShared takes the keys into use that hosts have in common and that are renewed.
func (k *keys) readShared() error {
	issuingKey, issuing, err := k.pair(fileIssuingKey, fileIssuingCert)
	if err != nil {
		return err
	}
	tlsKey, leaf, err := k.pair(fileTLSKey, fileTLSCert)
	if err != nil {
		return err
	}
	known := k.issuers()
	if err := k.loadFormer(); err != nil { // the issuing CA before, which is among them
		return err
	}
	if err := k.adopt(known, issuing); err != nil {
		return err
	}
	k.issuing.Store(&pki.Authority{Cert: issuing, Key: issuingKey})
	k.server.Store(&tls.Certificate{Certificate: [][]byte{leaf.Raw, k.newestRoot().Raw}, PrivateKey: tlsKey, Leaf: leaf})
	return nil
}
