package dial

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/trust/pki"
)

func TestMain(m *testing.M) {
	for _, name := range []string{"https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY"} {
		os.Unsetenv(name)
	}
	m.Run()
}

func TestProxyReachedByTLS(t *testing.T) {
	w := newWorld(t, "", "")
	start := func(certs ...tls.Certificate) *httptest.Server {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
			if c, _, err := http.NewResponseController(rw).Hijack(); err == nil {
				io.WriteString(c, granted)
				w.serve(c, "active")
			}
		}))
		s.TLS, s.Config.ErrorLog = &tls.Config{Certificates: certs}, log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s
	}
	trusted, stranger, roots := start(), start(w.cert), filepath.Join(t.TempDir(), "roots")
	if err := os.WriteFile(roots, pki.MarshalCerts(trusted.Certificate()), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", roots)
	for url, want := range map[string]string{
		trusted.URL:  "<nil>",
		stranger.URL: "SSL_CERT_FILE",
		"http://" + trusted.Listener.Addr().String(): "use https://",
	} {
		conn, err := Dialer{Proxy: Proxy{URL: url}}.TLS(t.Context(), "top.test:443", clientTLS())
		if err == nil {
			conn.Close()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("through %s: %v; want %s", url, err, want)
		}
	}

	if err := os.WriteFile(roots, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Dialer{Proxy: Proxy{URL: trusted.URL}}.TLS(t.Context(), "top.test:443", clientTLS())
	if !strings.Contains(fmt.Sprint(err), "SSL_CERT_FILE") {
		t.Errorf("after the proxy's CA was removed: %v; want a refusal", err)
	}
}

// Package http drops this value without a word.
func TestUnreadableEnvironmentIsExplained(t *testing.T) {
	t.Setenv("https_proxy", `DOM\ann:s3cret@192.0.2.99:3128`)
	_, err := Dialer{network: newWorld(t, "", "").network("")}.TLS(t.Context(), "top.test:443", clientTLS())
	if got := fmt.Sprint(err); !strings.Contains(got, "percent-encode") || strings.Contains(got, "s3cret") {
		t.Errorf("the error is %s", got)
	}
}

func TestProxyKeys(t *testing.T) {
	for _, c := range []struct{ address, loginFile, want string }{
		{"proxy:3128", "", "http://proxy:3128"},
		{" HTTP://proxy/ ", "", "http://proxy:80"},
		{"https://[::1]", "/login", "https://[::1]:443"},
		{"socks5://proxy:1080", "", "proxy: only HTTP proxies are supported"},
		{"http://proxy/proxy.pac", "", "proxy: specify the proxy as"},
		{"http://proxy:99999", "", "proxy: specify the proxy as"},
		{"http://ann:s3cret/@proxy", "", "proxy: specify the proxy as"},
		{"http://ann:s3cret@proxy", "", "specify its path in proxy_login_file"},
		{`http://DOM\ann:s3cret@proxy`, "", "percent-encode"},
		{"", "/login", "proxy_login_file: requires proxy"},
	} {
		p, err := NewProxy("proxy", c.address, c.loginFile)
		got := p.URL
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "s3cret") {
			t.Errorf("NewProxy(%q, %q) gives %q; want %q", c.address, c.loginFile, got, c.want)
		}
	}
}

func TestLoginFile(t *testing.T) {
	p := Proxy{URL: "http://proxy:80", LoginFile: filepath.Join(t.TempDir(), "login")}
	for text, want := range map[string]string{
		`CORP\ann:a b:c` + "\r\n": `CORP\ann:a b:c`,

		"ann\n": "", "a:b\nc:d": "", "a:" + strings.Repeat("b", maxLogin): "",
	} {
		if err := os.WriteFile(p.LoginFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := p.Login(); got != want || (err == nil) != (want != "") {
			t.Errorf("Login() of %.20q = %.20q, %v; want %q", text, got, err, want)
		}
	}
}

func TestProxyShowsNoPassword(t *testing.T) {
	p, _ := ParseProxy(theProxy)
	encoded, _ := json.Marshal(p)
	if got := fmt.Sprintf("%v %+v %s", p, Dialer{Proxy: p}, encoded); strings.Contains(got, "s3cret") {
		t.Errorf("the password is in %s", got)
	}
}

// The URL of an install line is safe in a shell, and gives the same proxy and login again.
func FuzzParseProxy(f *testing.F) {
	for _, s := range []string{"proxy:3128", theProxy, "https://a%27%24:%60%20%40+@[::1]:1/", "http://$(id)", "a@b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ParseProxy(text)
		if err != nil {
			return
		}
		url, _ := p.SecretURL()
		if again, err := ParseProxy(url); again != p || strings.ContainsAny(url, "'\"`$\\ \r\n;&|<>()") {
			t.Fatalf("%q becomes %q, and that %#v, %v", text, url, again, err)
		}
	})
}

func FuzzReadAnswer(f *testing.F) {
	f.Add("HTTP/1.0 407 x\r\nProxy-Authenticate: \x1b[2J\r\n\r\n")
	for _, s := range []string{granted, "HTTP/1.1 200", "\x16\x03"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a, err := readAnswer(strings.NewReader(text))
		if err != nil {
			return
		}
		if said := a.explain("top.test:1", true); len(said) > 1000 || strings.ContainsAny(said, "\x1b\r\n") {
			t.Fatalf("%q is explained as %q", text, said)
		}
	})
}
