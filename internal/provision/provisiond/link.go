package provisiond

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"dominion/internal/provision/wire"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/hosturl"
)

// Timeouts and size limits.
const (
	dialTime   = 2 * time.Second // as the old client
	tlsTime    = 20 * time.Second
	headerTime = 5 * time.Minute // an overlord runs every node script before it answers
	idleTime   = time.Minute     // without a byte
	askTime    = 10 * time.Minute
	maxScript  = 32 << 20
	maxAnswer  = 64 << 10 // of JSON
	maxDetail  = 300      // bytes of a refusal's text that are shown
)

const stateInit = "init"

// identity holds a node's credentials.
type identity struct {
	HWAddr   []string `json:"hwaddr"` // lower case; the first is the one that booted
	State    string   `json:"state"`
	Nonce    string   `json:"nonce,omitempty"` // state init
	Pin      string   `json:"pin"`
	StateDir string   `json:"state_dir,omitempty"` // of the minion; other states
}

// refusal is an overlord's answer with an unexpected status.
type refusal wire.Refusal

func (r *refusal) Error() string {
	s := fmt.Sprintf("refused with status %d", r.Status)
	if r.Code != "" {
		s += " (" + r.Code + ")"
	}
	if r.Detail != "" {
		s += ": " + r.Detail
	}
	return s
}

// final reports whether an immediate retry at this server would get the same answer.
func (r *refusal) final() bool {
	return r.Status < 500 && r.Status != http.StatusTooManyRequests && r.Status != http.StatusRequestTimeout
}

// link is an HTTP client that trusts only the fleet's overlords.
type link struct {
	identity
	trust  *pki.Trust
	client *http.Client
}

func newLink(id identity) (*link, error) {
	trust, err := pki.TrustPin(id.Pin)
	if err != nil {
		return nil, fmt.Errorf("the pin: %w", err)
	}
	l := &link{identity: id, trust: trust}
	l.client = &http.Client{
		Transport: &http.Transport{
			DialTLSContext:         l.dial,
			MaxIdleConnsPerHost:    1,
			IdleConnTimeout:        5 * time.Second,
			ResponseHeaderTimeout:  headerTime,
			MaxResponseHeaderBytes: 32 << 10,
			DisableCompression:     true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return l, nil
}

func (l *link) close() { l.client.CloseIdleConnections() }

func (l *link) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	conn, err := dial.Dialer{ConnectTime: dialTime, HandshakeTime: tlsTime}.TLS(ctx, addr, l.tlsConfig())
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// tlsConfig is for one connection. The client certificate depends on which overlord the server is, which
// VerifyConnection establishes first.
func (l *link) tlsConfig() *tls.Config {
	var overlord string
	cfg := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{"http/1.1"},
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection verifies the chain under the pinned root
		VerifyConnection: func(cs tls.ConnectionState) error {
			v, err := l.verify(cs, time.Now())
			overlord = v.Identity.Name
			return err
		},
	}
	if l.State != stateInit {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return minionCertificate(l.StateDir, overlord)
		}
	}
	return cfg
}

// verify accepts overlords directly under the root. In init, as in enrolment, it ignores validity dates.
func (l *link) verify(cs tls.ConnectionState, now time.Time) (pki.Verified, error) {
	if l.State == stateInit {
		now = time.Time{}
	}
	v, err := l.trust.Verify(cs.PeerCertificates, now)
	if err == nil && v.Identity.Role != pki.Overlord {
		err = fmt.Errorf("%w: the server presented the certificate of %s", pki.ErrUntrusted, v.Identity)
	}
	if err != nil {
		return pki.Verified{}, fmt.Errorf("the server is not an overlord of this fleet: %w", err)
	}
	return v, nil
}

// post sends JSON and returns the response if it has the wanted status. The caller closes the body.
func (l *link) post(ctx context.Context, server, path string, msg any, want int) (*http.Response, error) {
	body, err := json.Marshal(msg)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, hosturl.HTTPS(server)+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", server, err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := l.client.Do(req)
	if err != nil {
		return nil, await.OrCause(ctx, err)
	}
	if resp.StatusCode != want {
		defer resp.Body.Close()
		return nil, readRefusal(resp)
	}
	return resp, nil
}

func readRefusal(resp *http.Response) *refusal {
	r := &refusal{Status: resp.StatusCode}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return r
	}
	r.Code, r.Detail = parseRefusal(b)
	return r
}

// parseRefusal extracts {"code": …, "detail": …} if it can. The results are short and printable.
func parseRefusal(b []byte) (code, detail string) {
	var msg wire.Refusal
	if json.Unmarshal(b, &msg) != nil {
		return "", ""
	}
	return truncate.Line(msg.Code, maxDetail), truncate.Line(msg.Detail, maxDetail)
}

// minionCertificate reads the minion's certificate from this overlord. It falls back to one from another
// overlord, which may share the store.
func minionCertificate(dir, overlord string) (*tls.Certificate, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("read the agent's certificate: %w", err)
	}
	defer root.Close()
	b, err := root.ReadFile("minion.key")
	if err != nil {
		return nil, fmt.Errorf("read the agent's key: %w", err)
	}
	key, err := pki.ParseKey(b)
	if err != nil {
		return nil, fmt.Errorf("read the agent's key: %w", err)
	}
	names := []string{}
	if overlord != "" {
		names = append(names, overlord+".crt")
	}
	if d, err := root.Open("certs"); err == nil {
		others, _ := d.Readdirnames(64) // on an error there are no others
		_ = d.Close()
		names = append(names, others...)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".crt") {
			continue
		}
		b, err = root.ReadFile("certs/" + name)
		if err != nil {
			continue
		}
		certs, err := pki.ParseCerts(b)
		if err != nil || !key.PublicKey.Equal(certs[0].PublicKey) {
			continue
		}
		c := &tls.Certificate{PrivateKey: key, Leaf: certs[0]}
		for _, x := range certs {
			c.Certificate = append(c.Certificate, x.Raw)
		}
		return c, nil
	}
	return nil, fmt.Errorf("no certificate in %s/certs matches the agent's key; check that the agent has enrolled", dir)
}

// minionPin returns the pin of the root under which the minion enrolled.
func minionPin(dir string) (string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	b, err := root.ReadFile("root.crt")
	if err != nil {
		return "", err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return "", fmt.Errorf("read root.crt: %w", err)
	}
	return pki.Pin(certs[0]), nil
}

// errNotWhole is wrapped when a reply does not match its headers.
var errNotWhole = errors.New("the response is incomplete or corrupt")
