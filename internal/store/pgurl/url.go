// Package pgurl reads the URL of a PostgreSQL database as libpq does, and finds the files that it needs.
// It never connects.
package pgurl

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// The driver sends every URL parameter that it does not know to the server, as a setting. This file handles
// the other parameters of libpq (PostgreSQL's documentation, "Parameter Key Words"), so that a URL which
// psql accepts either works or is refused by the name of the parameter.

// IsURL reports whether a place is the URL of a database and not a file's path.
func IsURL(place string) bool {
	return strings.HasPrefix(place, "postgres://") || strings.HasPrefix(place, "postgresql://")
}

// CheckURL validates the URL of a database without connecting.
func CheckURL(place string) error {
	if !IsURL(place) {
		return fmt.Errorf("%.200q is not a valid database URL; use a URL such as postgres://dominion@db1/dominion",
			place)
	}
	_, err := Parse(place)
	return err
}

// Parse parses a URL as libpq does, with its environment, password file and service file.
func Parse(place string) (*pgx.ConnConfig, error) {
	if hasPassword(place) {
		return nil, errors.New("the URL contains a password, which other users may be able to read; put it in " +
			"~/.pgpass or the file named by PGPASSFILE, as HOST:PORT:DATABASE:USER:PASSWORD")
	}
	_, query, _ := strings.Cut(place, "?")
	given, _ := url.ParseQuery(query) // the driver reports a malformed query
	c, err := parseWithDefaults(place, given.Get("hostaddr"))
	if err == nil {
		err = cmp.Or(checkTarget(given.Get("target_session_attrs")), applyParameters(c))
	}
	if err != nil {
		return nil, fmt.Errorf("parse the database URL: %w", err)
	}
	return c, nil
}

// parseWithDefaults adds two defaults of libpq that the driver lacks: host is hostaddr, and dbname is user.
// The driver needs them while it parses, for TLS and for the password file.
func parseWithDefaults(place, hostaddr string) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig(place)
	if err == nil {
		hostaddr = c.RuntimeParams["hostaddr"] // perhaps from a service file
	}
	if hostaddr != "" && (err != nil || strings.HasPrefix(c.Host, "/")) {
		place = withParameter(place, "host", hostaddr)
		c, err = pgx.ParseConfig(place)
	}
	if err == nil && c.Database == "" {
		return pgx.ParseConfig(withParameter(place, "dbname", c.User))
	}
	return c, err
}

func withParameter(place, name, value string) string {
	switch {
	case !strings.Contains(place, "?"):
		place += "?"
	case !strings.HasSuffix(place, "?") && !strings.HasSuffix(place, "&"):
		place += "&"
	}
	return place + name + "=" + strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
}

// atInQuery matches the start of a URL without a user, whose first "@" is in the value of a parameter.
var atInQuery = lazyregexp.New(`^((\[[^\]@]*\]|[^:/?@,\[]*)(:[0-9]+)?,?)*/[^?@]*\?[^@]*=[^&@]*@`)

// hasPassword avoids the URL parser, whose errors would show the password.
func hasPassword(place string) bool {
	_, rest, _ := strings.Cut(place, "://")
	if strings.Contains(strings.ToLower(rest), "password=") {
		return true
	}
	if atInQuery().MatchString(rest) {
		return false
	}
	authority := rest
	if end := strings.IndexAny(rest, "/?"); end >= 0 {
		authority = rest[:end]
	}
	// A password may contain an unescaped "/" or "?".
	user, _, found := strings.Cut(rest, "@")
	return found && strings.Contains(user, ":") || strings.Contains(authority[:max(strings.LastIndex(authority, "@"), 0)], ":")
}

func checkTarget(attrs string) error {
	if attrs == "read-only" || attrs == "standby" {
		return fmt.Errorf("target_session_attrs=%s: the overlord needs a writable server; remove this parameter", attrs)
	}
	return nil
}

// applyParameters applies, drops or refuses each parameter of libpq that the driver would send to the server.
func applyParameters(c *pgx.ConnConfig) error {
	params := c.RuntimeParams
	params["application_name"] = cmp.Or(params["application_name"], params["fallback_application_name"], "dominion")
	if params["client_encoding"] == "auto" { // libpq's word for the terminal's encoding
		delete(params, "client_encoding")
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		known, err := applyParameter(c, name, params[name])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if known {
			delete(params, name)
		}
	}
	for _, way := range ways(c) {
		if strings.HasPrefix(way.Host, "@") {
			return fmt.Errorf("host=%s: abstract sockets are not supported; specify the socket's directory", way.Host)
		}
	}
	return nil
}

// applyParameter handles one parameter. known is false for a setting of the server.
func applyParameter(c *pgx.ConnConfig, name, value string) (known bool, err error) {
	only := func(advice string, harmless ...string) error {
		if value == "" || slices.Contains(harmless, strings.ToLower(value)) {
			return nil
		}
		return errors.New(advice)
	}
	switch name {
	case "keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout": // the overlord sets its own
	case "load_balance_hosts": // only one server takes writes
	case "fallback_application_name", "sslcompression", "sslkeylogfile", "gsslib", "gssdelegation":
	case "hostaddr":
		err = useAddresses(c, value)
	case "ssl_min_protocol_version", "ssl_max_protocol_version":
		err = limitTLS(c, name == "ssl_min_protocol_version", value)
	case "gssencmode":
		err = only("GSSAPI encryption is not supported; use sslmode=verify-full", "disable", "prefer")
	case "requiressl":
		err = only("use sslmode=require or sslmode=verify-full instead", "0")
	case "replication":
		err = only("replication connections are not supported; remove this parameter", "0", "false", "no", "off")
	case "sslcrl", "sslcrldir":
		err = only("the overlord cannot check the server's certificate against a revocation list; remove this " +
			"parameter")
	case "requirepeer":
		err = only("the overlord cannot check who owns the server's socket; remove this parameter")
	case "oauth_issuer", "oauth_client_id", "oauth_client_secret", "oauth_scope", "scram_client_key", "scram_server_key":
		err = only("this authentication method is not supported; use ~/.pgpass, or sslcert and sslkey")
	default:
		return false, checkSettingName(name)
	}
	return true, err
}

// checkSettingName refuses a name that cannot be a setting of the server: a misspelt parameter, or one of
// another driver. Only the server knows all its settings, but few are one word, and none that a session may
// change begins like these parameters of libpq.
func checkSettingName(name string) error {
	name = strings.ToLower(name)
	oneWord := []string{"options", "datestyle", "intervalstyle", "timezone", "role", "jit", "geqo", "xmlbinary", "xmloption"}
	likeLibpq := slices.ContainsFunc([]string{"ssl_m", "ssl_c", "ssl_r", "ssl_k", "connect", "keepalive", "target_", "host_", "db_", "pool_", "channel_"},
		func(start string) bool { return strings.HasPrefix(name, start) })
	if strings.Contains(name, ".") || slices.Contains(oneWord, name) || strings.Contains(name, "_") && !likeLibpq || name == "ssl_renegotiation_limit" {
		return nil
	}
	common := strings.Fields("host hostaddr port dbname user passfile service sslmode sslrootcert sslcert sslkey channel_binding " +
		"connect_timeout target_session_attrs application_name search_path")
	if near := input.Nearest(name, common); len(near) > 0 {
		return fmt.Errorf("PostgreSQL has no such parameter; did you mean %s?", near[0])
	}
	return fmt.Errorf("PostgreSQL has no such parameter; common ones are %s", strings.Join(common, ", "))
}

// ways returns the servers in the order in which the driver tries them. The first element is a copy. With
// sslmode allow or prefer a server appears twice, with and without TLS.
func ways(c *pgx.ConnConfig) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

// useAddresses connects to the addresses of hostaddr, one for each host. The hosts' names still count for
// their certificates and for the password file.
func useAddresses(c *pgx.ConnConfig, list string) error {
	if list == "" {
		return nil
	}
	all := ways(c)
	var hosts [][]*pgconn.FallbackConfig
	for i, w := range all {
		n := len(hosts) - 1
		if i > 0 && len(hosts[n]) == 1 && w.Host == all[i-1].Host && (w.TLSConfig == nil) != (all[i-1].TLSConfig == nil) {
			hosts[n] = append(hosts[n], w)
		} else {
			hosts = append(hosts, []*pgconn.FallbackConfig{w})
		}
	}
	addresses := strings.Split(list, ",")
	if len(addresses) != len(hosts) {
		return fmt.Errorf("expected one address for each host (%d), got %d", len(hosts), len(addresses))
	}
	for i, address := range addresses {
		if _, err := netip.ParseAddr(address); err != nil && address != "" {
			return fmt.Errorf("%q is not an IP address; use the host parameter for names", address)
		}
		for _, w := range hosts[i] {
			w.Host = cmp.Or(address, w.Host)
		}
	}
	c.Host = all[0].Host
	return nil
}

// limitTLS sets the lowest or the highest version of TLS. Versions below 1.2 are never used.
func limitTLS(c *pgx.ConnConfig, lowest bool, value string) error {
	var version uint16
	switch v := strings.ToLower(value); {
	case v == "tlsv1.2":
		version = tls.VersionTLS12
	case v == "tlsv1.3":
		version = tls.VersionTLS13
	case v == "", lowest && (v == "tlsv1" || v == "tlsv1.1"):
		return nil
	default:
		return fmt.Errorf("%q is not supported; use TLSv1.2 or TLSv1.3", value)
	}
	for _, w := range ways(c) {
		switch {
		case w.TLSConfig == nil:
		case lowest:
			w.TLSConfig.MinVersion = version
		default:
			w.TLSConfig.MaxVersion = version
		}
	}
	return nil
}
