package network

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"
)

const hidden = "hunter2"

func serveProbes(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/":
		fmt.Fprintf(w, "a+b %s for %s", hidden, r.Host)
	case "/moved":
		http.Redirect(w, r, "/?"+hidden, http.StatusFound)
	case "/endless":
		for r.Context().Err() == nil {
			_, _ = w.Write(make([]byte, 4096))
		}
	case "/stalls":
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/garbage":
		conn, _, _ := w.(http.Hijacker).Hijack()
		_, _ = io.WriteString(conn, hidden+"\r\n\r\n")
		conn.Close()
	default:
		http.Error(w, hidden, http.StatusServiceUnavailable)
	}
}

func TestHTTPProbeTellsWhyAndShowsNoResponse(t *testing.T) {
	plain, secure := httptest.NewServer(http.HandlerFunc(serveProbes)), httptest.NewTLSServer(http.HandlerFunc(serveProbes))
	defer plain.Close()
	defer secure.Close()
	closed := httptest.NewServer(nil)
	closed.Close()
	check := func(in HTTPIn, status int, detail string) {
		t.Helper()
		if in.Seconds == 0 {
			in.Seconds = 30
		}
		got, err := probeHTTP(t.Context(), nil, in)
		isExpected := got.OK == (detail == "") && got.Status == status && strings.Contains(got.Detail, detail)
		if err != nil || !isExpected || got.Millis <= 0 || strings.Contains(got.Detail, hidden) {
			t.Errorf("probeHTTP(%+v) = %+v, %v; want the status %d and %q", in, got, err, status, detail)
		}
	}

	check(HTTPIn{URL: plain.URL}, 200, "")
	check(HTTPIn{URL: plain.URL, Contains: "a+b"}, 200, "")
	check(HTTPIn{URL: plain.URL, Contains: "a.b"}, 200, "does not contain")
	check(HTTPIn{URL: plain.URL, Host: "shop", Contains: "for shop"}, 200, "")
	check(HTTPIn{URL: plain.URL, Status: 204}, 200, "expected the status 204")
	check(HTTPIn{URL: plain.URL + "/down"}, 503, "from 200 to 299")
	check(HTTPIn{URL: plain.URL + "/moved"}, 302, "from 200 to 299")
	check(HTTPIn{URL: plain.URL + "/moved", Status: 302}, 302, "")
	check(HTTPIn{URL: plain.URL + "/endless"}, 200, "")
	check(HTTPIn{URL: plain.URL + "/endless", Contains: "x"}, 200, "first MiB")
	check(HTTPIn{URL: plain.URL + "/stalls", Contains: "x", Seconds: 1}, 200, "within 1s")
	check(HTTPIn{URL: plain.URL + "/garbage"}, 0, "not valid HTTP")
	check(HTTPIn{URL: strings.Replace(closed.URL, "//", "//ann:"+hidden+"@", 1)}, 0, "refused")
	check(HTTPIn{URL: strings.Replace(plain.URL, "http", "https", 1)}, 0, "use http://")
	check(HTTPIn{URL: secure.URL}, 0, "unknown authority")

	roots := t.TempDir() + "/roots.pem"
	block := &pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}
	check(HTTPIn{URL: secure.URL, CA: pem.EncodeToMemory(block)}, 200, "")
	check(HTTPIn{URL: secure.URL, CA: pem.EncodeToMemory(block), Host: "shop"}, 0, "not shop")
	check(HTTPIn{URL: secure.URL}, 0, "add ca=@FILE")
	if _, err := probeHTTP(t.Context(), nil, HTTPIn{URL: secure.URL, CA: []byte("/etc/ca.pem")}); err == nil {
		t.Error("a path passes for a certificate")
	}
	if err := os.WriteFile(roots, pem.EncodeToMemory(block), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", roots)
	check(HTTPIn{URL: secure.URL}, 200, "")
	check(HTTPIn{URL: secure.URL, Host: "shop"}, 0, "not shop")
}

func TestOwnCertificateMayHaveOnlyACommonName(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "shop"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	chain, _ := x509.ParseCertificates(der)
	own := x509.NewCertPool()
	own.AddCert(chain[0])

	if err := verifyOwnCertificate(chain, own, "shop"); err != nil {
		t.Error(err)
	}
	if verifyOwnCertificate(chain, own, "bank") == nil || verifyOwnCertificate(chain, x509.NewCertPool(), "shop") == nil {
		t.Error("it passes for another name, or without being trusted")
	}
}
