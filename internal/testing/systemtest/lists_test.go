//go:build system

package systemtest_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/oldsite"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// startCrowdBelow starts the sub-overlord dc, which reaches s over a link, with simulated machines from a0001 on.
func (s *site) startCrowdBelow(link *delay.Link, machines int) {
	s.t.Helper()
	_, token := s.token("dc.sub", "--role", "overlord", "--name", "dc")
	dc, flags := s.below("dc", "--token-file", token, "--parent", link.To(s.address))
	dc.up(flags...)
	s.await(1)

	crowd := fleettest.Simulation{
		Overlord: dc.address, Name: "dc", State: dc.state, Prefix: "a", Count: machines, Facts: true,
	}
	var running sync.WaitGroup
	running.Go(func() { _ = crowd.Run(s.t.Context()) }) // It ends with the test.
	s.t.Cleanup(running.Wait)
	wait.Within(s.t, 3*wait.Patience, "all have facts", func() bool {
		c := dc.root.try("minions --where has(facts.os) --fields name -o csv")
		return strings.Count(c.out.String(), "\n") == machines+1
	})
}

// openConsole starts a console, and returns a function that gets one of its pages.
func (u *user) openConsole(t *testing.T) (get func(path string) string, stop func()) {
	t.Helper()
	console := u.start("console", "--read-only", "--no-browser", "-o", "json")
	console.awaitPrints("}")
	var door struct {
		Link string
		Port int
	}
	noError(t, json.Unmarshal(console.out.Bytes(), &door))

	jar, _ := cookiejar.New(nil) // It never fails.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", door.Port))
	}
	browser := &http.Client{Jar: jar, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	address, entry, _ := strings.Cut(door.Link, "/enter")
	get = func(path string) string {
		resp, err := browser.Get(address + path)
		noError(t, err)
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body)
		return string(page)
	}
	get("/enter" + entry)
	return get, func() { console.signal(syscall.SIGINT) }
}

// wantFew repeats some work until it has once stayed within a limit, since reports and heartbeats share its link.
func wantFew(t *testing.T, what string, limit int64, count func() int64) {
	t.Helper()
	var got int64
	for range 5 {
		got = count()
		t.Logf("%s: %d", what, got)
		if got <= limit {
			return
		}
	}
	t.Errorf("%s: %d; want at most %d", what, got, limit)
}

func TestFleetSiteSendsCountsInPlaceOfRows(t *testing.T) {
	t.Parallel()
	machines, siteLink, operatorLink := night.Or(100, 2000), delay.New(t), delay.New(t)
	top := startSite(t, program.Today(t), 0)
	top.startCrowdBelow(siteLink, machines)
	top.root.do("map build")
	alice := top.loginAt(operatorLink.To(top.address), "alice")
	countBytes := func(link *delay.Link, work func()) func() int64 {
		return func() int64 {
			counts := countOver(link, 0, 0, work)
			return counts.Up + counts.Down
		}
	}

	all := fmt.Sprintf("%d connected of %[1]d", machines+1)
	for line, want := range map[string]string{
		"status": "1 connected of 1", "status --delegate": all, "minions --delegate a0007": "a0007",
	} {
		work := func() { alice.do(line).prints(want) }
		wantFew(t, "bytes of the site for "+line, 5000, countBytes(siteLink, work))
		wantFew(t, "bytes of the operator for "+line, 15_000, countBytes(operatorLink, work))
	}
	wantFew(t, "round trips of status --delegate", 3, func() int64 {
		counts := countOver(operatorLink, 200*time.Millisecond, 0, func() { alice.do("status --delegate") })
		return int64(counts.RoundTrips)
	})

	wantFew(t, "bytes of the site for the console's first page", 10_000, countBytes(siteLink, func() {
		get, stop := alice.openConsole(t)
		defer stop()
		if page := strings.ReplaceAll(get("/"), ",", ""); !strings.Contains(page, fmt.Sprint("of ", machines+1)) {
			t.Errorf("the page does not count the machines: %.3000s", page)
		}
	}))
	if !night.On() {
		return
	}

	// At this rate, all rows take longer than the timeouts.
	countOver(siteLink, 150*time.Millisecond, 0.5, func() {
		alice.do("status --delegate").prints(all)
		alice.do("minions --delegate").prints("a2000").lacks("unreachable", "did not send")
		alice.do("map build --timeout 2")
		alice.do("map route a2000").prints("dc")
	})
}

// A released overlord stands between two of today's, and the commands of each version ask the other.
func TestFleetListsWorkWithTheLastRelease(t *testing.T) {
	t.Parallel()
	released, today := program.LastRelease(t), program.Today(t)
	top := startSite(t, today, 0)
	top.binary = released
	mid := top.sub(top, "mid")
	mid.binary = today
	low := mid.sub(top, "low")
	low.minion("low-1")
	low.await(1)

	top.root.sees("status --delegate", "3 connected of 3")
	top.root.do("minions --delegate low-1").prints("mid/low")
	mid.root.binary = today
	mid.root.do("status --delegate=false").prints("1 connected of 1", " on 1: low")
	mid.importNumberedGroups(3)
	mid.root.do("status --delegate").prints("2 connected of 2")
	top.root.binary = released
	top.root.do("status --delegate").prints("3 connected of 3")
}

// importNumberedGroups imports groups from g1 on, from a site of Func with one machine.
func (s *site) importNumberedGroups(count int) {
	s.t.Helper()
	key, err := pki.NewKey()
	noError(s.t, err)
	cert := &x509.Certificate{Subject: pkix.Name{CommonName: "web01.example.org"}}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	noError(s.t, err)
	noError(s.t, os.MkdirAll(s.dir+"/func/"+oldsite.Signed, 0o700))
	s.write("func/"+oldsite.Signed+"/web01.example.org.cert",
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))

	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, "[g%d]\nhost = web01.example.org\n", i+1)
	}
	s.root.do("import func", s.dir+"/func", "--replace", "--groups", s.write("groups", text.String()))
	s.root.do(fmt.Sprint("group show g", count)).prints("web01.example.org")
}

func TestFleetImportOfGroupsTakesFewRoundTripsToPostgres(t *testing.T) {
	t.Parallel()
	server, link := pgtest.New(t, "autovacuum = off"), delay.New(t)
	direct := "127.0.0.1:" + server.Port
	url := strings.Replace(server.URL("postgres"), direct, link.To(direct), 1)
	s := startSite(t, program.Today(t), 0, "--store", url)
	s.importNumberedGroups(10)
	server.SQL("postgres", "ANALYZE") // The plans now suit tiny tables.

	groups := night.Or(600, 10_000)
	wantFew(t, fmt.Sprint("round trips for ", groups, " groups"), 200, func() int64 {
		return int64(countOver(link, 200*time.Millisecond, 0, func() { s.importNumberedGroups(groups) }).RoundTrips)
	})

	s.overlord.stop()
	wait.Until(t, "the store's sessions have ended and reported their counts", func() bool {
		return server.SQL("postgres", "SELECT count(*) FROM pg_stat_activity WHERE datname = 'postgres'") == "1"
	})
	const scans = "SELECT sum(seq_tup_read) < 100 FROM pg_stat_user_tables WHERE relname IN ('meta', 'machine_groups')"
	if server.SQL("postgres", scans) != "t" {
		t.Error("PostgreSQL has scanned the tables of the groups")
	}
}
