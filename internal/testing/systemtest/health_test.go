//go:build system

package systemtest_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

const (
	answerOK       = "200 ok\n"
	answerNotReady = "503 not ready\n"
)

// getAnonymously asks as Kubernetes does: without a certificate, without checking the server's, and on a new
// connection. It returns the status and the body, or the error.
func getAnonymously(t *testing.T, address, path string, useHTTP2 bool) (string, http.Header) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address+path, http.NoBody)
	noError(t, err)

	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: useHTTP2, DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err.Error(), nil
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	noError(t, err)
	return fmt.Sprintf("%d %s", response.StatusCode, body), response.Header
}

// wantHealth checks that the host is alive, and its readiness, on the port and by the command.
func (s *site) wantHealth(readiness string) {
	s.t.Helper()
	plainHeaders := []string{"Cache-Control", "Content-Length", "Content-Type", "Date"}
	for path, want := range map[string]string{"/healthz": answerOK, "/readyz": readiness} {
		for _, useHTTP2 := range []bool{false, true} {
			got, header := getAnonymously(s.t, s.address, path, useHTTP2)
			if names := slices.Sorted(maps.Keys(header)); got != want || !slices.Equal(names, plainHeaders) {
				s.t.Errorf("GET %s (HTTP/2: %t) = %q with %q; want %q", path, useHTTP2, got, names, want)
			}
		}
	}

	s.root.run("overlord", "health").exits(0).prints("ok")
	if ready := s.root.run("overlord", "health", "--ready"); readiness == answerOK {
		ready.exits(0)
	} else {
		ready.exits(1).tells("not ready")
	}
}

func (s *site) awaitReadiness(want string) {
	s.t.Helper()
	s.until("/readyz answers "+want, func() bool {
		got, _ := getAnonymously(s.t, s.address, "/readyz", false)
		return got == want
	})
}

func TestFleetProbesNeedNoLoginAndLeaveNoTrace(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	readTraces := func() string { return s.root.run("audit", "list").exits(0).out.String() + s.overlord.said() }
	before := readTraces()
	s.wantHealth(answerOK)
	if after := readTraces(); after != before {
		t.Errorf("the probes have changed the logs from:\n%s\nto:\n%s", before, after)
	}

	for _, path := range []string{"/", "/healthz/", "/readyz/x", "/metrics"} {
		if got, _ := getAnonymously(t, s.address, path, false); !strings.HasPrefix(got, "403 ") {
			t.Errorf("GET %s = %q; want 403", path, got)
		}
	}

	s.overlord.kill() // Its socket stays.
	s.root.run("overlord", "health").exits(1).tells("does not answer")
}

// A balancer that dropped this host would keep out the machines, which have the revocations that the backup lacks.
func TestFleetOverlordOnHoldIsReady(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	archive := s.dir + "/backup.tar.gz"
	s.root.run("backup", archive).exits(0)
	s.overlord.stop()
	s.root.run("restore", archive, "--replace").exits(0)
	s.up()
	s.awaitHold()
	s.wantHealth(answerOK)
}

func TestFleetStandbyAndOutageAreAliveButNotReady(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url := server.Database()
	first, second := newSite(t, program.Today(t)), newSite(t, program.Today(t))
	first.up("--store", url)

	server.Stop("fast")
	first.awaitReadiness(answerNotReady)
	first.wantHealth(answerNotReady)
	server.Start()
	first.awaitReadiness(answerOK)

	token := first.root.run("token", "create", "--role", "overlord", "--name", "overlord").exits(0).out.String()
	second.address = freeport.Address(t, "tcp")
	second.launch("--store", url, "--join", first.address, "--pin", first.pin, "--token-file", second.write("t", token))
	second.awaitStandby()
	second.wantHealth(answerNotReady)

	first.overlord.stop()
	second.awaitReadiness(answerOK)
}
