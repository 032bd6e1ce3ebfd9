package overlordtest_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
)

// keysOf asks an overlord for what its hosts have in common.
func keysOf(t *testing.T, f *fleettest.Fleet, method, token string, cert *tls.Certificate) (status int, body string) {
	t.Helper()
	cfg := &tls.Config{InsecureSkipVerify: true} // what it says is of interest, not who
	if cert != nil {
		cfg.Certificates = []tls.Certificate{*cert}
	}
	tr := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+f.Address+"/keys", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := (&http.Client{Transport: tr}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func tokenFor(t *testing.T, f *fleettest.Fleet, role, name string) string {
	t.Helper()
	resp, err := f.Conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: name, Role: role})
	if err != nil {
		t.Fatal(err)
	}
	return resp.Token
}

// An overlord with its store to itself has no other hosts.
func TestKeysOfASingleHost(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, settings.Config{Name: "dc1"})
	if status, body := keysOf(t, f, http.MethodPost, tokenFor(t, f, "overlord", "dc1"), nil); status != 403 || !strings.Contains(body, "cannot share its store") {
		t.Errorf("status %d, %q", status, body)
	}
}
