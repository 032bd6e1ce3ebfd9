// Package openid talks to providers of OpenID Connect. It gets a person's ID token, and verifies tokens.
package openid

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"dominion/internal/sys/systemca"
)

const (
	// MaxToken is the size of the largest token, in bytes.
	MaxToken = 64 << 10

	maxAnswer  = 1 << 20
	answerTime = 10 * time.Second
)

// CheckURL refuses an address that others on the network could answer for.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && u.Host != "" && u.User == nil {
		isLocal := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
		if u.Scheme == "https" || u.Scheme == "http" && isLocal {
			return nil
		}
	}
	return fmt.Errorf("%.200q is not a valid https:// URL", text)
}

// ReadAuthorities returns the certificates of a PEM file, and nothing else of it, since anybody may ask for them.
// An empty path has none.
func ReadAuthorities(path string) (certs []byte, _ error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("ca_file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxAnswer/2))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, pem.EncodeToMemory(block)...)
		}
	}
	if err != nil || certs == nil {
		return nil, fmt.Errorf("ca_file: %s contains no PEM certificate", path)
	}
	return certs, nil
}

// FollowAuthorities is ReadAuthorities for a daemon. The function gives the file's certificates as they are now, or
// the last ones while the file is unusable.
func FollowAuthorities(path string) (func() []byte, error) {
	last, err := ReadAuthorities(path)
	var mu sync.Mutex
	return func() []byte {
		mu.Lock()
		defer mu.Unlock()
		if certs, err := ReadAuthorities(path); err == nil {
			last = certs
		}
		return last
	}, err
}

// newClient trusts the authorities of the system and those in PEM. It uses the environment's proxy.
func newClient(authorities func() []byte) *http.Client {
	return &http.Client{Transport: boundedTransport{authorities}, Timeout: answerTime}
}

// boundedTransport makes a connection for each request, with the authorities of that moment.
type boundedTransport struct{ authorities func() []byte }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := CheckURL(r.URL.String()); err != nil {
		return nil, err
	}

	next := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ForceAttemptHTTP2: true}
	if r.URL.Scheme == "https" {
		next.TLSClientConfig = &tls.Config{RootCAs: systemca.Pool(), MinVersion: tls.VersionTLS12}
		next.TLSClientConfig.RootCAs.AppendCertsFromPEM(t.authorities())
	}
	resp, err := next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxAnswer)
	}
	return resp, err
}
