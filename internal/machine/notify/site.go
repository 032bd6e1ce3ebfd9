package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/internal/sys/systemca"
)

// Site is what the overlord's host says about the way to a destination.
type Site struct {
	Timeout time.Duration  // Timeout limits one attempt; zero means DefaultTimeout.
	Proxy   *url.URL       // Proxy serves the webhooks that name none. It may be nil.
	Guarded bool           // Guarded keeps the destination from loopback and link-local addresses.
	Allowed []netip.Prefix // Allowed has the exceptions.
}

// ErrLocal is wrapped by the error about an address that a guarded destination may not reach.
var ErrLocal = errors.New("a loopback or link-local address")

// lookupTime limits a lookup whose answer is not needed for the connection.
const lookupTime = 2 * time.Second

// checkAddress refuses the addresses behind which services trust whatever comes from the overlord's host.
func (s Site) checkAddress(a netip.Addr) error {
	a = a.Unmap().WithZone("")
	local := !a.IsGlobalUnicast() || a.Is4() && a.As4()[0] == 0 ||
		a == netip.MustParseAddr("fd00:ec2::254") // This is the IPv6 twin of a cloud's link-local metadata address.
	if !s.Guarded || !local || slices.ContainsFunc(s.Allowed, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return nil
	}
	return fmt.Errorf("%s is %w of the overlord's host; add the destination as root there, "+
		"or list the address under hooks.allow_networks in overlord.yaml", a, ErrLocal)
}

// checkHost is checkAddress for a host that is written as an address or as localhost.
func (s Site) checkHost(host string) error {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if host == "localhost" || strings.HasSuffix(host, ".localhost") {
		host = "127.0.0.1"
	}
	if a, err := netip.ParseAddr(host); err == nil {
		return s.checkAddress(a)
	}
	if last := host[strings.LastIndex(host, ".")+1:]; s.Guarded && last != "" && last[0] >= '0' && last[0] <= '9' &&
		(strings.Trim(last, "0123456789") == "" || strings.HasPrefix(last, "0x")) {
		return fmt.Errorf("%.80q may be %w; use the standard notation for IP addresses", host, ErrLocal) // as in 127.1
	}
	return nil
}

// checkBehindProxy checks a host that a proxy will dial, as far as this host can resolve it.
func (s Site) checkBehindProxy(ctx context.Context, host string) error {
	if err := s.checkHost(host); err != nil || !s.Guarded {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, lookupTime)
	defer stop()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // Perhaps only the proxy knows the name.
	for _, a := range addresses {
		if err := s.checkAddress(a); err != nil {
			return err
		}
	}
	return nil
}

// Admit refuses at once the addresses that Send would always refuse. Send also checks what names resolve to.
func (s Site) Admit(h Hook) error {
	host, _, _ := net.SplitHostPort(h.SMTP)
	if u, err := url.Parse(h.URL); err == nil && h.Kind() != Mail {
		host = u.Hostname()
	}
	if proxy, err := ParseProxy(h.Proxy); err == nil && h.Proxy != None {
		if err := s.checkHost(proxy.Hostname()); err != nil {
			return err
		}
	}
	return s.checkHost(host)
}

// dialer checks each address just before it connects, so a name cannot change between the check and its use.
func (s Site) dialer() *net.Dialer {
	return &net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return s.checkAddress(to.Addr())
	}}
}

// ParseProxy reads the URL of a proxy. Its error does not repeat the URL, which may have a login.
func ParseProxy(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme) {
		return nil, errors.New("the proxy must be a URL such as http://proxy.example.org:3128")
	}
	return u, nil
}

func (h Hook) certificates() (certs []*x509.Certificate) {
	for block, rest := pem.Decode([]byte(h.CA)); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

// tlsConfig trusts the system's CAs and the destination's own.
func (h Hook) tlsConfig(host string) *tls.Config {
	own, roots := h.certificates(), systemca.Pool()
	for _, cert := range own {
		roots.AddCert(cert)
	}
	if h.Kind() != Mail || len(own) == 0 {
		return &tls.Config{ServerName: host, RootCAs: roots}
	}
	// The certificate that a relay has made for itself seldom has the right name, so it counts as it is.
	verify := func(state tls.ConnectionState) error {
		leaf, between := state.PeerCertificates[0], x509.NewCertPool()
		if slices.ContainsFunc(own, leaf.Equal) {
			return nil
		}
		for _, cert := range state.PeerCertificates[1:] {
			between.AddCert(cert)
		}
		if _, err := leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: between}); err != nil {
			return &tls.CertificateVerificationError{Err: err}
		}
		return nil
	}
	//nolint:gosec // VerifyConnection does it.
	return &tls.Config{ServerName: host, InsecureSkipVerify: true, VerifyConnection: verify}
}

// explain describes an error on the way to a destination, and names the setting that may help.
func (h Hook) explain(err error) *Failure {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // The URL is secret.
	}
	f := &Failure{Text: h.quote(err.Error()), Lasting: errors.Is(err, ErrLocal)}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		f.Lasting, f.Text = true, f.Text+"; specify the server's CA with --ca-file"
		if h.Kind() == Mail {
			f.Text += ", or use --tls none"
		}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok && h.Kind() == Mail {
		f.Lasting, f.Text = true, f.Text+"; try --tls starttls"
	}
	return f
}
