package standbyhosts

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
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/hosturl"
)

const (
	fileJoined = "joined" // JSON: a joined; only on a host that joined another
	PathKeys   = "/keys"  // the API path from which other hosts fetch the shared keys

	maxKeys      = 1 << 20 // bytes of the answer
	keysTime     = 10 * time.Second
	joinPatience = 5 * time.Second
)

// joined identifies the host from which this one got its keys.
type joined struct {
	Address string `json:"address"` // host:port
	Pin     string `json:"pin"`     // of the root

	book     *addressBook
	settings *settingsBook
}

// sharedFiles lists the files that the hosts of an overlord share. tls.crt comes last, so a directory with
// it has them all. The keys of the root and of the local operator are not shared.
func sharedFiles() []string {
	return []string{statedir.RootCert, statedir.IssuingKey, statedir.IssuingCert, statedir.FormerCerts, statedir.LogKey, statedir.LogCert, statedir.Checkpoint, statedir.TLSKey, statedir.TLSCert}
}

// ServeKeys sends the shared files to a host of this overlord, or to a new one with a token for the
// overlord's name.
func (hs *Host) ServeKeys(w http.ResponseWriter, r *http.Request) {
	if !hs.joining.TryLock() { // one at a time: joins are rare, and anybody can ask
		http.Error(w, "another host is joining; try again later", http.StatusServiceUnavailable)
		return
	}
	defer hs.joining.Unlock()
	if err := hs.mayJoin(r); err != nil {
		if more, ok := hs.access.LogLimit.Take(); ok {
			hs.Log.Warn("refused a host's request to join", "from", r.RemoteAddr, "error", err, "not_told_before", more)
		}
		http.Error(w, call.DetailOf(err), http.StatusForbidden)
		return
	}
	hs.exchangeWithHost(w, r)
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
			hs.Log.Error("cannot send the keys to another host", "to", r.RemoteAddr, "error", err)
			http.Error(w, "the overlord cannot read one of its key files", http.StatusInternalServerError)
			return
		}
		files[name] = b
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(files); err != nil {
		hs.Log.Warn("cannot send the keys to another host", "to", r.RemoteAddr, "error", err)
	}
	now := time.Now()
	hs.askedKeys.Store(&now)
	hs.hosted.standbys.Store(serving.IPOf(r.RemoteAddr), true)
}

func (hs *Host) mayJoin(r *http.Request) error {
	me := pki.Identity{Role: pki.Overlord, Name: hs.Config.Name}
	switch {
	case hs.Config.Store == "" || hs.Parent != nil:
		return call.Errorf(call.Invalid, "overlord/%s cannot share its store; "+
			"standby hosts require a PostgreSQL store and an overlord without a parent", hs.Config.Name)
	case r.Method != http.MethodPost || r.TLS == nil:
		return call.Errorf(call.Denied, "a token is required to join")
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
		return call.Errorf(call.Denied, "a token is required to join")
	}
	source, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return err
	}
	return hs.Registrar.Join(r.Context(), me, token, source.Addr())
}

// hostTime returns the time at which to verify another host's certificate: now, or its start if later. A
// certificate from a clock that was ahead still identifies the host, which needs a new one.
func hostTime(leaf *x509.Certificate) time.Time {
	if now := time.Now(); !now.Before(leaf.NotBefore) {
		return now
	}
	return leaf.NotBefore
}

// joinHost fetches the shared keys, or newer ones, from the host that this one joins. It returns nil if
// this host joins none or has the root's key. If it has keys already, a failed fetch is not an error.
func (hs *Host) joinHost(ctx context.Context) (*joined, error) {
	from := &joined{book: hs.Addresses, settings: hs.settings}
	_, missing := hs.Dir.Root().Stat(statedir.RootKey)
	switch b, err := hs.Dir.ReadFile(fileJoined); {
	case err == nil && missing == nil: // the root's key was restored to this host
		hs.settings.loadInherited()
		return nil, nil
	case err == nil:
		if err := json.Unmarshal(b, from); err != nil {
			return nil, fmt.Errorf("read %s: %w", fileJoined, err)
		}
		if hs.Config.Join != "" {
			from.Address = hs.Config.Join
		}
		hs.settings.loadInherited()
		if err := from.fetch(ctx, hs.Dir, ""); err != nil {
			hs.Log.Info("no newer keys from the other host; keeping the current ones", "address", from.Address, "error", err)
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
	hs.settings.inherited = make(settings.OrderKeys)
	if err := from.fetchWithToken(ctx, hs); err != nil {
		return nil, err
	}
	if err := hs.settings.saveInherited(); err != nil {
		return nil, err
	}
	b, err := json.Marshal(from)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", fileJoined, err)
	}
	hs.Log.Info("joined; this host has all keys except the root key", "address", from.Address)
	return from, hs.Dir.WriteFile(fileJoined, b)
}

// fetchWithToken fetches the keys with a token. It retries while the other host is unreachable.
func (j joined) fetchWithToken(ctx context.Context, o *Host) error {
	token, err := o.Config.JoinToken()
	if err != nil {
		return err
	}
	if token == "" {
		return fmt.Errorf("join: a token is required; on the other host, run: dominion token create --role overlord " +
			"--name NAME, where NAME is that overlord's name")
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
			o.Log.Warn("cannot reach the other host; trying again", "address", j.Address, "error", err)
		}
		if err := await.Sleep(ctx, joinPatience); err != nil {
			return err
		}
	}
}

// fetch fetches the shared files and writes them. Without a token this host presents its certificate.
func (j joined) fetch(ctx context.Context, dir *pki.Dir, token string) error {
	b, err := j.request(ctx, dir, PathKeys, token, nil)
	if err != nil {
		return err
	}
	return saveKeys(dir, j.Pin, b)
}

// request sends one request to the other host. A refusal is returned as a *call.Error.
func (j joined) request(ctx context.Context, dir *pki.Dir, path, token string, body []byte) ([]byte, error) {
	ctx, stop := context.WithTimeout(ctx, keysTime)
	defer stop()
	cfg, err := j.tlsConfig(dir, token == "")
	if err != nil {
		return nil, err
	}
	t := dial.Dialer{}.Transport(cfg, "http/1.1")
	t.DisableKeepAlives = true
	defer t.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, hosturl.HTTPS(j.Address)+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	req.Header.Set(headerHosts, j.book.own())
	j.settings.addToRequest(req.Header)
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
		j.settings.learnFromAnswer(j.Address, resp.Header)
		return b, nil
	case http.StatusForbidden:
		return nil, call.Errorf(call.Denied, "%s", strings.TrimSpace(truncate.Bytes(string(b), 1000)))
	case http.StatusServiceUnavailable:
		return nil, fmt.Errorf("the other host responded with %q",
			strings.TrimSpace(truncate.Bytes(string(b), 200)))
	}
	return nil, fmt.Errorf("it answers %s: %s", resp.Status, strings.TrimSpace(truncate.Bytes(string(b), 200)))
}

// tlsConfig returns the client configuration. With show it presents this host's certificate and requires the
// same overlord at the other end, because a different one would send its own keys.
func (j joined) tlsConfig(dir *pki.Dir, show bool) (*tls.Config, error) {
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

// saveKeys validates the files that another host sent and writes them.
func saveKeys(dir *pki.Dir, pin string, answer []byte) error {
	var files map[string][]byte
	if err := json.Unmarshal(answer, &files); err != nil {
		return fmt.Errorf("read the other host's response: %w", err)
	}
	root, err := pki.ParseCerts(files[statedir.RootCert])
	if err != nil || pki.Pin(root[0]) != pin {
		return fmt.Errorf("%w: the other host's root certificate does not match the pin", pki.ErrUntrusted)
	}
	for key, cert := range map[string]string{statedir.IssuingKey: statedir.IssuingCert, statedir.TLSKey: statedir.TLSCert} {
		if _, err := tls.X509KeyPair(files[cert], files[key]); err != nil { // as in the middle of a renewal
			return fmt.Errorf("the %s from the other host does not match its key: %w", cert, err)
		}
	}
	came, err := pki.ParseCerts(files[statedir.IssuingCert])
	if err != nil {
		return fmt.Errorf("cannot read the issuing CA from the other host: %w", err)
	}
	if olderThanLocal(dir, came[0], time.Now()) {
		return errors.New("the other host's keys are due for renewal, and this host's are not; is its clock wrong?")
	}
	for _, name := range sharedFiles() {
		b, there := files[name]
		old, err := dir.ReadFile(name)
		if !there && err != nil && name != statedir.FormerCerts && name != statedir.Checkpoint { // a standby sends only the files that it may have renewed
			return fmt.Errorf("the other host did not send %s", name)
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

// olderThanLocal reports whether the received issuing CA is due for renewal while the local one is not.
func olderThanLocal(dir *pki.Dir, came *x509.Certificate, now time.Time) bool {
	b, err := dir.ReadFile(statedir.IssuingCert)
	if err != nil || !pki.Due(came, now) {
		return false
	}
	have, err := pki.ParseCerts(b)
	return err == nil && !pki.Due(have[0], now)
}

// OpenHosts loads the saved state about the other hosts, and joins one if the configuration says so. ln is
// nil if this host does not listen yet.
func (hs *Host) OpenHosts(ctx context.Context, ln net.Listener) (err error) {
	hs.Addresses, hs.hosted.machines = openAddressBook(hs, ln), readHosted(hs.Dir.Path())
	hs.settings = newSettingsBook(hs)
	hs.joinedTo, err = hs.joinHost(ctx)
	return err
}

// RootAway tells a user where the root's key is if this host joined another. Otherwise it returns "".
func (hs *Host) RootAway() string {
	if hs.joinedTo == nil {
		return ""
	}
	return "the host that this one joined (" + hs.joinedTo.Address + "): if that host stands by, stop this host so " +
		"that it takes over"
}

// LoadKeys sets Keys as a sub-overlord, a joined host or the host of the root's key needs them.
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
