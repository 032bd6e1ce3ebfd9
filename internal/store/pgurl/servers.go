package pgurl

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"dominion/internal/sys/systemca"
)

// Name names servers and database, without user and parameters.
func Name(c *pgx.ConnConfig) string {
	return "postgres://" + strings.Join(ListServers(c), ",") + "/" + c.Database
}

// ListServers returns each server once, as HOST:PORT.
func ListServers(c *pgx.ConnConfig) []string {
	var hosts []string
	add := func(host string, port uint16) {
		if strings.HasPrefix(host, "/") {
			host = "[" + host + "]"
		}
		host += ":" + strconv.Itoa(int(port))
		for _, h := range hosts {
			if h == host {
				return
			}
		}
		hosts = append(hosts, host)
	}
	add(c.Host, c.Port)
	for _, f := range c.Fallbacks { // a server appears twice: with and without TLS
		add(f.Host, f.Port)
	}
	return hosts
}

// FindUnchecked returns a remote server whose identity may go unverified; empty: none.
func FindUnchecked(c *pgx.ConnConfig) string {
	for _, w := range ways(c) {
		ip, _ := netip.ParseAddr(w.Host)
		here := strings.HasPrefix(w.Host, "/") || w.Host == "localhost" || ip.IsLoopback()
		if !here && !isChecked(w.TLSConfig) {
			return w.Host
		}
	}
	return ""
}

func isChecked(c *tls.Config) bool {
	return c != nil && (!c.InsecureSkipVerify || c.VerifyPeerCertificate != nil) // the latter by sslmode=verify-ca
}

// IsSameRoute reports whether two settings lead one user to one database, and check its servers in the same way. The
// password and the certificates may differ.
func IsSameRoute(a, b *pgx.ConnConfig) bool {
	return a.Database == b.Database && a.User == b.User &&
		slices.EqualFunc(ways(a), ways(b), func(a, b *pgconn.FallbackConfig) bool {
			return a.Host == b.Host && a.Port == b.Port && isSameKindOfTLS(a.TLSConfig, b.TLSConfig)
		})
}

func isSameKindOfTLS(a, b *tls.Config) bool {
	switch {
	case a == nil || b == nil:
		return a == b
	case isChecked(a) != isChecked(b), isChecked(a) && (a.RootCAs == nil) != (b.RootCAs == nil):
		return false
	}
	return a.InsecureSkipVerify == b.InsecureSkipVerify && a.ServerName == b.ServerName &&
		a.MinVersion == b.MinVersion && a.MaxVersion == b.MaxVersion
}

// RenewCertificates gives c the certificates of fresh, which was just parsed from place and has the same route. It
// changes c's tls.Config in place, because the driver finds the client's files by that pointer.
func RenewCertificates(c, fresh *pgx.ConnConfig, place string) {
	pairs := readKeyPairs(FilesOf(place))
	for i, w := range ways(c) {
		if to, from := w.TLSConfig, ways(fresh)[i].TLSConfig; to != nil {
			to.Certificates, to.RootCAs, to.VerifyPeerCertificate = pairs, from.RootCAs, from.VerifyPeerCertificate
			to.SessionTicketsDisabled = true // A resumed session would skip that check.
			useSystemRoots(to, w.Host)
		}
	}
}

// readKeyPairs returns the client's certificate, if it has one, so that it outlasts a damaged file. For an encrypted
// key the result is nil, which makes the driver read the files.
func readKeyPairs(files map[string]string) []tls.Certificate {
	if files["sslcert"] == "" {
		return []tls.Certificate{}
	}
	pair, err := tls.LoadX509KeyPair(files["sslcert"], files["sslkey"])
	if err != nil {
		return nil
	}
	return []tls.Certificate{pair}
}

// useSystemRoots gives settings that rely on the system's authorities those of today. The driver has those that the
// process read first.
func useSystemRoots(c *tls.Config, host string) {
	if !isChecked(c) {
		return
	}
	if c.RootCAs == nil { // Anybody can get a certificate from them, so even sslmode=verify-ca checks the name.
		c.InsecureSkipVerify, c.VerifyPeerCertificate, c.ServerName = false, nil, cmp.Or(c.ServerName, host)
	}
	first, _ := x509.SystemCertPool() // Without them, no URL with sslrootcert=system can be read.
	if c.RootCAs == nil || c.RootCAs.Equal(first) {
		c.RootCAs = systemca.Pool()
	}
}
