package standbyhosts

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"testing"

	"dominion/internal/deploy/install"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/wire/enrol"
)

func TestInstallerServesHoldersOfAToken(t *testing.T) {
	t.Parallel()
	h := activeHost(t)
	h.Addresses = openAddressBook(h.Host, nil)
	token := func(networks ...netip.Prefix) string {
		spec := enrol.TokenSpec{Name: "*", Networks: networks}
		text, _, err := h.Registrar.CreateToken(t.Context(), "local/root", spec)
		must(t, err)
		return text
	}
	good, elsewhere := token(), token(netip.MustParsePrefix("10.0.0.0/8"))
	limit := serving.NewConnLimit(nil)
	pipe, _ := net.Pipe()
	conn := tls.Server(pipe, new(tls.Config))
	limit.State(conn, http.StateNew)
	get := func(host, path, token string) *httptest.ResponseRecorder {
		ctx := context.WithValue(t.Context(), serving.NetConnKey{}, conn)
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, install.Path+path, nil)
		r.Host, r.Header = host, http.Header{"Authorization": {"Bearer " + token}, "Range": {"bytes=0-3"}}
		return answerOf(h.Installer(limit), r)
	}
	program := "/" + install.ProgramPrefix
	for _, tt := range []struct {
		host, path, token string
		status            int
		says              string
	}{
		{"dc1:7", "", good, 200, "dc1:7"},
		{"dc1:7", program + runtime.GOARCH, good, 206, "ELF"},
		{"dc1:7", program + "vax", good, 404, "no program for vax"},
		{"dc1:7", "/other", good, 404, "not found"},
		{"0.0.0.0", "", good, 403, "is not HOST or HOST:PORT"},
		{"dc1:7", "", "unknown", 403, anotherLine},
		{"dc1:7", "", elsewhere, 200, "the token was refused: it may not be used from"},
		{"dc1:7", program + runtime.GOARCH, elsewhere, 403, "the token was refused"},
	} {
		wantAnswer(t, get(tt.host, tt.path, tt.token), tt.status, tt.says)
	}
	if !h.log.has("installation refused") {
		t.Error("the unknown token is not logged")
	}
	for range 1000 {
		stranger, _ := net.Pipe()
		limit.State(tls.Server(stranger, new(tls.Config)), http.StateNew)
	}
	if isClosed(pipe) {
		t.Error("strangers evicted the connection that downloads the program")
	}
	h.faults.FailAll("CheckToken")
	wantAnswer(t, get("dc1:7", "", good), 503, "store is not responding")
}
