package dial

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"net/url"
	"os"
	"strconv"
	"strings"

	"dominion/internal/sys/await"
	"dominion/internal/sys/systemca"
	"dominion/internal/text/input"
)

const (
	maxLogin  = 4 << 10  // bytes of a login file
	maxAnswer = 32 << 10 // bytes of a proxy's status line and headers
)

// Proxy is an HTTP proxy that takes CONNECT. The zero value means none. Printing or encoding it shows no password.
type Proxy struct {
	// URL is http://HOST:PORT, or https://HOST:PORT for a proxy that is reached by TLS.
	URL string `json:"url,omitempty"`
	// LoginFile holds USER:PASSWORD, and may be empty. Each connection reads it, so a new password needs no restart.
	LoginFile string `json:"login_file,omitempty"`

	login           string // USER:PASSWORD takes precedence over LoginFile.
	fromEnvironment bool
}

// ParseProxy reads [http[s]://][USER:PASSWORD@]HOST[:PORT]. Its errors do not quote the text.
func ParseProxy(text string) (Proxy, error) {
	if text = strings.TrimSpace(text); !strings.Contains(text, "://") {
		text = "http://" + text
	}
	malformed := errors.New("specify the proxy as http://HOST:PORT")
	if strings.Contains(text, "@") {
		malformed = fmt.Errorf(`%w, and percent-encode the credentials: # as %%23, / as %%2F, \ as %%5C`, malformed)
	}
	u, err := url.Parse(text)
	if err != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return Proxy{}, malformed
	}
	port, known := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	if !known {
		return Proxy{}, errors.New("only HTTP proxies are supported; specify the proxy as http://HOST:PORT")
	}
	addr, err := input.Dial(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)), port)
	if err != nil || strings.Contains(addr, "%") {
		return Proxy{}, malformed
	}
	p := Proxy{URL: u.Scheme + "://" + addr}
	if u.User != nil {
		password, _ := u.User.Password()
		p.login = u.User.Username() + ":" + password
	}
	return p, nil
}

// ErrLoginInURL refuses a password in an argument or a configuration file, which other users can read.
var ErrLoginInURL = errors.New("credentials in the URL could be read by other users")

// NewProxy checks the keys that configure a proxy: key itself, and key_login_file. Both may be empty. The error
// names the key at fault.
func NewProxy(key, address, loginFile string) (Proxy, error) {
	if address == "" && loginFile != "" {
		return Proxy{}, fmt.Errorf("%s_login_file: requires %[1]s; specify the proxy URL too", key)
	} else if address == "" {
		return Proxy{}, nil
	}
	p, err := ParseProxy(address)
	if err != nil {
		return Proxy{}, fmt.Errorf("%s: %w", key, err)
	}
	if p.login != "" {
		return Proxy{}, fmt.Errorf("%s: %w; put USER:PASSWORD in a file, and specify its path in %[1]s_login_file",
			key, ErrLoginInURL)
	}
	p.LoginFile = loginFile
	return p, nil
}

// String returns the URL.
func (p Proxy) String() string { return p.URL }

func (p Proxy) describe() string {
	if p.fromEnvironment {
		return "the environment's proxy " + p.URL
	}
	return "the proxy " + p.URL
}

// WithLogin returns p with a login, USER:PASSWORD, in place of its file's.
func (p Proxy) WithLogin(login string) Proxy {
	p.login = login
	return p
}

// Login returns USER:PASSWORD, or "" if the proxy has no login. It refuses a file that everybody can read.
func (p Proxy) Login() (string, error) {
	if p.login != "" || p.LoginFile == "" {
		return p.login, nil
	}
	login, err := readLogin(p.LoginFile)
	if err != nil {
		return "", fmt.Errorf("read the proxy credentials: %w", err)
	}
	return login, nil
}

func readLogin(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 {
		return "", fmt.Errorf("%s is readable by all users; run: chmod 600 %[1]s", path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxLogin+1))
	if err != nil {
		return "", err
	}
	text, err := input.Text(b)
	login := strings.TrimRight(string(text), "\r\n")
	if err != nil || len(b) > maxLogin || !strings.Contains(login, ":") || strings.ContainsAny(login, "\r\n") {
		return "", fmt.Errorf("%s must contain USER:PASSWORD on one line", path)
	}
	return login, nil
}

// SecretURL returns the URL with the login in it. It has no quote, blank or other character that a shell expands.
func (p Proxy) SecretURL() (string, error) {
	login, err := p.Login()
	if login == "" {
		return p.URL, err
	}
	escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
	user, password, _ := strings.Cut(login, ":")
	return strings.Replace(p.URL, "://", "://"+escape(user)+":"+escape(password)+"@", 1), nil
}

// connectThrough asks one address of a proxy for a tunnel (RFC 9110, section 9.3.6). The proxy resolves the server's
// name. The errors hide their causes, which callers would take for the overlord's.
func connectThrough(ctx context.Context, r route, tcp net.Conn) (net.Conn, error) {
	p, conn := r.proxy, tcp
	login, err := p.Login()
	if err != nil {
		return nil, errors.New(err.Error())
	}
	secure := strings.HasPrefix(p.URL, "https://")
	if secure {
		if conn, err = p.handshake(ctx, tcp); err != nil {
			return nil, err
		}
	}
	ctx, cancel := withLimit(ctx, stepTime)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { tcp.Close() })
	a, err := askForTunnel(conn, r.addr, login)
	switch open := keep(); {
	case !open || err != nil:
		hint := ""
		if open && !secure {
			hint = "; if the proxy requires TLS, use https://"
		}
		return nil, fmt.Errorf("ask %s for a connection to %s: %v%s",
			p.describe(), r.addr, await.OrCause(ctx, err), hint)
	case a.status/100 != 2:
		return nil, fmt.Errorf("%s %s", p.describe(), a.explain(r.addr, login != ""))
	}
	return conn, nil
}

// address returns the proxy's HOST:PORT.
func (p Proxy) address() string {
	_, addr, _ := strings.Cut(p.URL, "://")
	return addr
}

// handshake begins TLS with the proxy itself. It gives up before callers do, so that they get its advice.
func (p Proxy) handshake(ctx context.Context, tcp net.Conn) (net.Conn, error) {
	ctx, cancel := withLimit(ctx, stepTime/2)
	defer cancel()
	host, _, _ := net.SplitHostPort(p.address()) // ParseProxy has checked it.
	conn := tls.Client(tcp, &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, RootCAs: systemca.Pool()})
	err := conn.HandshakeContext(ctx)
	if err == nil {
		return conn, nil
	}
	hint := "if the proxy does not support TLS, use http://"
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "if the proxy uses a private CA, set SSL_CERT_FILE to the CA's certificate file"
	}
	return nil, fmt.Errorf("TLS handshake with %s: %v; %s", p.describe(), await.OrCause(ctx, err), hint)
}

// answer is a proxy's answer to CONNECT.
type answer struct {
	status  int
	schemes []string // These are the ways to log in that it offers.
}

func askForTunnel(conn io.ReadWriter, addr, login string) (answer, error) {
	request := "CONNECT " + addr + " HTTP/1.1\r\nHost: " + addr + "\r\nUser-Agent: dominion\r\n"
	if login != "" {
		request += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(login)) + "\r\n"
	}
	if _, err := io.WriteString(conn, request+"\r\n"); err != nil {
		return answer{}, err
	}
	return readAnswer(conn)
}

var errNotHTTP = errors.New("the proxy's response is not valid HTTP")

// readAnswer reads up to the end of the final answer's headers, past interim ones such as 100 Continue. Its buffer
// loses nothing, because a TLS client speaks first.
func readAnswer(r io.Reader) (answer, error) {
	lines := textproto.NewReader(bufio.NewReader(io.LimitReader(r, maxAnswer)))
	for {
		if a, err := readHead(lines); err != nil || a.status/100 != 1 {
			return a, err
		}
	}
}

func readHead(lines *textproto.Reader) (answer, error) {
	first, err := lines.ReadLine()
	if err != nil {
		return answer{}, err
	}
	var a answer
	if words := strings.Fields(first); len(words) > 1 && strings.HasPrefix(first, "HTTP/1.") {
		a.status, _ = strconv.Atoi(words[1]) // The range is checked next.
	}
	if a.status < 100 || a.status > 599 {
		return answer{}, errNotHTTP
	}
	header, err := lines.ReadMIMEHeader()
	if err != nil && a.status/100 <= 2 { // A refusal is clear without its headers.
		return answer{}, errNotHTTP
	}
	for _, offer := range header.Values("Proxy-Authenticate") {
		scheme, _, _ := strings.Cut(offer, " ")
		a.schemes = append(a.schemes, scheme)
	}
	return a, nil
}

// explain returns the predicate of a sentence about the proxy. It leaves out the proxy's own words, which may
// repeat the login.
func (a answer) explain(addr string, withLogin bool) string {
	status := strings.TrimSpace(strconv.Itoa(a.status) + " " + http.StatusText(a.status))
	schemes := strings.Join(a.schemes, ", ")
	// tinyproxy answers a wrong login with 401.
	wantsLogin := a.status == http.StatusProxyAuthRequired || a.status == http.StatusUnauthorized
	switch {
	case wantsLogin && schemes != "" && !strings.Contains(strings.ToLower(schemes), "basic"):
		return fmt.Sprintf("requires %.60q authentication, but Dominion supports only Basic (%s)", schemes, status)
	case wantsLogin && withLogin:
		return fmt.Sprintf("rejected the credentials (%s); check the user name and password", status)
	case wantsLogin:
		return fmt.Sprintf("requires authentication (%s); use --proxy-login-file or the proxy_login_file setting",
			status)
	case a.status >= http.StatusInternalServerError:
		return fmt.Sprintf("cannot reach %s (%s)", addr, status)
	case strings.HasSuffix(addr, ":443"):
		return fmt.Sprintf("refused to connect to %s (%s); allow that address on the proxy", addr, status)
	}
	return fmt.Sprintf("refused to connect to %s (%s); allow that address on the proxy, or let the overlord listen "+
		"on port 443",
		addr, status)
}
