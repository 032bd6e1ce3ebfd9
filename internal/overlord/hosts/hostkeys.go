package hosts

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
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/await"
	"dominion/internal/hosturl"
	"dominion/internal/overlord/keyring"
	"dominion/internal/overlord/serving"
	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
	"dominion/internal/truncate"
)

const (
	fileJoined = "joined" // JSON: joined; of a host that joined another
	PathKeys   = "/keys"  // of the API: what a standby needs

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

// sharedFiles are what the hosts of an overlord have in common. tls.crt is the last: a
// directory that has it has them all. The root's key is not among them, nor is that of
// the local operator.
func sharedFiles() []string {
	return []string{statedir.RootCert, statedir.IssuingKey, statedir.IssuingCert, statedir.FormerCerts, statedir.LogKey, statedir.LogCert, statedir.Checkpoint, statedir.TLSKey, statedir.TLSCert}
}

// ServeKeys answers a host that joins this overlord with a token of its name, or that is
// one of its hosts already.
func (hs *Host) ServeKeys(w http.ResponseWriter, r *http.Request) {
	if !hs.joining.TryLock() { // hosts join once in years, and anybody can ask
		http.Error(w, "another host is joining; ask again", http.StatusServiceUnavailable)
		return
	}
	defer hs.joining.Unlock()
	if err := hs.mayJoin(r); err != nil {
		if more, ok := hs.access.LogLimit.Take(); ok {
			hs.Log.Warn("a host may not join", "from", r.RemoteAddr, "error", err, "not_told_before", more)
		}
		http.Error(w, call.DetailOf(err), http.StatusForbidden)
		return
	}
	hs.Addresses.exchange(w, r)
	files := make(map[string][]byte)
	for _, name := range sharedFiles() {
		b, err := hs.Dir.ReadFile(name)
		switch {
		case name == statedir.LogCert:
			b, err = hs.Storage.LogKeyStatement(), nil
		case errors.Is(err, fs.ErrNotExist) && (name == statedir.FormerCerts || name == statedir.Checkpoint):
			continue
		}
		if err != nil {
			hs.Log.Error("keys not given", "to", r.RemoteAddr, "error", err)
			http.Error(w, "a file of the overlord cannot be read", http.StatusInternalServerError)
			return
		}
		files[name] = b
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(files); err != nil {
		hs.Log.Warn("keys not given", "to", r.RemoteAddr, "error", err)
	}
	now := time.Now()
	hs.askedKeys.Store(&now)
	hs.hosted.standbys.Store(serving.IPOf(r.RemoteAddr), true)
}

func (hs *Host) mayJoin(r *http.Request) error {
	me := pki.Identity{Role: pki.Overlord, Name: hs.Config.Name}
	switch {
	case hs.Config.Store == "" || hs.Parent != nil:
		return call.Errorf(call.Invalid, "overlord/%s has its store to itself; several hosts need one in a PostgreSQL database, and no parent", hs.Config.Name)
	case r.Method != http.MethodPost || r.TLS == nil:
		return call.Errorf(call.Denied, "it takes a token")
	case len(r.TLS.PeerCertificates) > 0:
		v, err := hs.Trust.Verify(r.TLS.PeerCertificates, hostTime(r.TLS.PeerCertificates[0]))
		if err == nil {
			err = hs.access.NotRevoked(v)
		}
		if err == nil && v.Identity != me {
			err = call.Errorf(call.Denied, "%s is not a host of %s", v.Identity, me)
		}
		return err
	}
	token := serving.Bearer(r)
	if token == "" {
		return call.Errorf(call.Denied, "it takes a token")
	}
	source, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return err
	}
	return hs.Registrar.Join(r.Context(), me, token, source.Addr())
}

// hostTime is for when the certificate of another host has to hold: now, or when it begins. One
// that a clock made which was ahead proves as well who shows it, and he comes for a better one.
func hostTime(leaf *x509.Certificate) time.Time {
	if now := time.Now(); !now.Before(leaf.NotBefore) {
		return now
	}
	return leaf.NotBefore
}

// joinHost gets the keys of the overlord that this host is to be another one of, or newer
// ones; nil: it has the root's key. With keys at hand it goes on when nobody can be asked.
func (hs *Host) joinHost(ctx context.Context) (*joined, error) {
	from := &joined{book: hs.Addresses}
	_, missing := hs.Dir.Root().Stat(statedir.RootKey)
	switch b, err := hs.Dir.ReadFile(fileJoined); {
	case err == nil && missing == nil: // it was restored to this host
		return nil, nil
	case err == nil:
		if err := json.Unmarshal(b, from); err != nil {
			return nil, fmt.Errorf("read %s: %w", fileJoined, err)
		}
		if hs.Config.Join != "" {
			from.Address = hs.Config.Join
		}
		if err := from.fetch(ctx, hs.Dir, ""); err != nil {
			hs.Log.Info("no newer keys from the other host; going on with those at hand", "address", from.Address, "error", err)
		}
		return from, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case hs.Config.Join == "":
		return nil, nil
	}
	if err := statedir.RequireFresh(hs.Dir, "join"); err != nil {
		return nil, err
	}
	from.Address, from.Pin = hs.Config.Join, hs.Config.Pin
	if err := from.first(ctx, hs); err != nil {
		return nil, err
	}
	b, err := json.Marshal(from)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", fileJoined, err)
	}
	hs.Log.Info("joined; this host has all keys but the root's", "address", from.Address)
	return from, hs.Dir.WriteFile(fileJoined, b)
}

// first gets the keys with a token, and asks again while the other host is not reached.
func (j joined) first(ctx context.Context, o *Host) error {
	token, err := o.Config.JoinToken()
	if err != nil {
		return err
	}
	if token == "" {
		return fmt.Errorf("join: it takes a token; on the other host: dominion token create --role overlord --name NAME, with its own NAME")
	}
	for said := ""; ; {
		err := j.fetch(ctx, o.Dir, token)
		if err == nil {
			return nil
		}
		if _, refused := errors.AsType[*call.Error](err); refused || errors.Is(err, pki.ErrUntrusted) {
			return fmt.Errorf("join %s: %w", j.Address, err)
		}
		if err.Error() != said {
			said = err.Error()
			o.Log.Warn("the other host is not reached; asking again", "address", j.Address, "error", err)
		}
		if err := await.Sleep(ctx, joinPatience); err != nil {
			return err
		}
	}
}

// fetch gets the files that hosts have in common, and writes them. Without a token this
// host shows the certificate that it has.
func (j joined) fetch(ctx context.Context, dir *pki.Dir, token string) error {
	b, err := j.request(ctx, dir, PathKeys, token, nil)
	if err != nil {
		return err
	}
	return saveKeys(dir, j.Pin, b)
}

// request sends one request to the other host. An error is a *call.Error when that refuses.
func (j joined) request(ctx context.Context, dir *pki.Dir, path, token string, body []byte) ([]byte, error) {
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
	cert, err := dir.ReadFile(statedir.TLSCert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := dir.ReadFile(statedir.TLSKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// saveKeys checks what another host gave, and writes it.
func saveKeys(dir *pki.Dir, pin string, answer []byte) error {
	var files map[string][]byte
	if err := json.Unmarshal(answer, &files); err != nil {
		return fmt.Errorf("read what the other host gives: %w", err)
	}
	root, err := pki.ParseCerts(files[statedir.RootCert])
	if err != nil || pki.Pin(root[0]) != pin {
		return fmt.Errorf("%w: the other host gives another root than the pin's", pki.ErrUntrusted)
	}
	for key, cert := range map[string]string{statedir.IssuingKey: statedir.IssuingCert, statedir.TLSKey: statedir.TLSCert} {
		if _, err := tls.X509KeyPair(files[cert], files[key]); err != nil { // as when they are just being renewed
			return fmt.Errorf("the other host gives a %s that does not fit its key: %w", cert, err)
		}
	}
	came, err := pki.ParseCerts(files[statedir.IssuingCert])
	if err != nil {
		return fmt.Errorf("the other host gives an issuing CA that cannot be read: %w", err)
	}
	if stale(dir, came[0], time.Now()) {
		return errors.New("the other host gives keys that are to be renewed, and those at hand are not; is its clock wrong?")
	}
	for _, name := range sharedFiles() {
		b, there := files[name]
		old, err := dir.ReadFile(name)
		if !there && err != nil && name != statedir.FormerCerts && name != statedir.Checkpoint { // a host that stands by gives what it may have renewed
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
	b, err := dir.ReadFile(statedir.IssuingCert)
	if err != nil || !pki.Due(came, now) {
		return false
	}
	have, err := pki.ParseCerts(b)
	return err == nil && !pki.Due(have[0], now)
}

// OpenHosts reads what is known of the other hosts, and joins one if the configuration says so.
// ln is nil while this host does not listen.
func (hs *Host) OpenHosts(ctx context.Context, ln net.Listener) (err error) {
	hs.Addresses, hs.hosted.machines = openAddressBook(hs, ln), readHosted(hs.Dir.Path())
	hs.joinedTo, err = hs.joinHost(ctx)
	return err
}

// RootAway says where the root's key is if this host joined another; else it is empty.
func (hs *Host) RootAway() string {
	if hs.joinedTo == nil {
		return ""
	}
	return "the host that this one joined (" + hs.joinedTo.Address + "): when that stands by, stop this one and it takes over"
}

func (hs *Host) LoadKeys() (err error) {
	if hs.Parent != nil {
		hs.Keys, err = keyring.LoadSub(hs.Dir, hs.Config)
		return err
	}
	anew, err := keyring.Disown(hs.Dir)
	if err != nil {
		return err
	}
	if hs.joinedTo != nil {
		hs.Keys, err = keyring.LoadShared(hs.Dir, hs.Config)
	} else {
		hs.Keys, err = keyring.Load(hs.Dir, hs.Config, time.Now())
	}
	if err == nil {
		hs.Keys.Disowned = anew
	}
	return err
}
