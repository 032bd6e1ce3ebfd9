package simtest

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
)

// installations is a ledger of servers that boot by network. It takes the moment at which the site gets the file
// backup.tar.gz for that of the backup.
type installations struct {
	site    *site
	servers []*server
}

// server is a machine whose firmware asks the overlord at each start.
type server struct {
	site *site
	host *fleettest.Host
	mac  string

	isDiskless  bool
	isInstalled bool // isInstalled reports whether the disk has a system.
	isInBackup  bool // isInBackup reports whether the last boot before the backup finished without an installation.
}

// start turns on provisioning, with a rule that approves unknown addresses. Call it before the site starts.
func (in *installations) start(s *site) {
	in.site = s
	s.enableProvisioning()
	s.config.Provision.Approve = settings.ApproveRules{{MAC: "52:54:*"}}
}

// act makes one random thing happen. The overlord must be running. No simulated time passes.
func (in *installations) act(random *rand.Rand) {
	in.site.t.Helper()
	isDiskless := random.IntN(2) == 0

	var booting *server
	switch event := random.IntN(5); {
	case event == 0 || len(in.servers) == 0:
		in.site.root.do("node add " + in.newServer(isDiskless).mac)
		return
	case event == 1:
		booting = in.newServer(isDiskless)
	default:
		booting = in.servers[random.IntN(len(in.servers))]
	}

	outcomes := []string{wire.Installed, wire.Installed, wire.Installed, wire.Failed, ""}
	if booting.isDiskless {
		outcomes = []string{wire.Finished, wire.Finished, wire.Finished, wire.Failed, ""}
	}
	booting.boot(outcomes[random.IntN(len(outcomes))])
}

// check boots every server after dominion recover --confirm. It lets three seconds pass.
func (in *installations) check() {
	in.site.t.Helper()
	in.site.bubble.Pass(3 * time.Second) // A node may not begin two boots at once.

	for _, v := range in.servers {
		script := v.boot("")
		if v.isInBackup && !strings.Contains(script, "is provisioned") {
			in.site.t.Errorf("the diskless node %s does not boot:\n%s", v.mac, script)
		}
	}
}

func (in *installations) newServer(isDiskless bool) *server {
	n := len(in.servers)
	mac := fmt.Sprintf("52:54:00:00:%02x:%02x", n/256, n%256)
	v := &server{site: in.site, host: in.site.bubble.Host(in.site.path(mac)), mac: mac, isDiskless: isDiskless}
	in.servers = append(in.servers, v)
	return v
}

var noncePattern = regexp.MustCompile(`dominion\.nonce=(\w+)`)

// boot returns the answer to the server's firmware. If that is a kernel, the server reports the outcome, unless it is
// empty. A kernel for an installed server fails the test.
func (v *server) boot(outcome string) (script string) {
	t := v.site.t
	t.Helper()
	_, script = v.send(http.MethodGet, "http://"+v.site.config.Provision.Listen+"/boot/ipxe?mac="+v.mac, nil)
	nonce := noncePattern.FindStringSubmatch(script)
	if nonce == nil {
		return script
	}

	if v.isInstalled {
		t.Errorf("the installed server %s gets the installer again:\n%s", v.mac, script)
	}
	if outcome != "" {
		report, err := json.Marshal(wire.Request{HWAddr: []string{v.mac}, Nonce: nonce[1], Outcome: outcome})
		noError(t, err)
		status, answer := v.send(http.MethodPost, "https://"+v.site.Address+wire.Path+"report", report)
		if status != http.StatusNoContent {
			t.Fatalf("the report of %s got status %d: %s", v.mac, status, answer)
		}
	}

	v.isInstalled = v.isInstalled || outcome == wire.Installed
	if !fleettest.Exists(v.site.path("backup.tar.gz")) {
		v.isInBackup = outcome == wire.Finished
	}
	return script
}

func (v *server) send(method, url string, body []byte) (status int, answer string) {
	t := v.site.t
	t.Helper()
	process := v.host.NewProcess()
	defer process.Exit()
	transport := &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // The network is simulated.
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return process.Dial(ctx, &net.Dialer{}, network, address)
		},
	}

	req, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(body))
	noError(t, err)
	resp, err := transport.RoundTrip(req)
	noError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	noError(t, err)
	return resp.StatusCode, string(text)
}

// wantAnswer boots the server, and wants a text in the answer to its firmware.
func (v *server) wantAnswer(text string) {
	v.site.t.Helper()
	v.site.bubble.Pass(3 * time.Second)
	if script := v.boot(wire.Finished); !strings.Contains(script, text) {
		v.site.t.Errorf("the answer to %s lacks %q:\n%s", v.mac, text, script)
	}
}

// typeAdvice runs the printed command that matches a pattern.
func (u *user) typeAdvice(c *command, pattern string) *command {
	u.site.t.Helper()
	line := regexp.MustCompile("dominion (" + pattern + ")").FindStringSubmatch(c.out.String())
	if line == nil {
		u.site.t.Fatalf("no command matches %q: %s", pattern, c)
	}
	return u.do(strings.ReplaceAll(line[1], "'", ""))
}

func TestRestoreInstallsNoServerTwice(t *testing.T) {
	seed := night.Seed(t)
	for round := range uint64(night.Or(2, 20)) {
		simulate(t, func(t *testing.T, s *site) {
			random := rand.New(rand.NewPCG(seed, round))
			var servers installations
			servers.start(s)
			s.start(1)

			const events = 60
			backupAt := 10 + random.IntN(events/2)
			for i := range events {
				if i == backupAt {
					s.root.do("backup backup.tar.gz")
				}
				servers.act(random)
				s.bubble.Pass(time.Duration(random.IntN(5)) * time.Second)
			}

			s.restoreInPlace()
			for _, v := range servers.servers {
				v.boot("")
			}
			s.root.do("recover --confirm")
			if random.IntN(2) == 0 {
				s.restart()
			}
			servers.check()
		})
	}
}

func TestPrintedLinesReleaseNodesAfterARestore(t *testing.T) {
	for _, level := range []string{"top", "sub-overlord"} {
		t.Run(level, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				var servers installations
				confirm := "recover --confirm --force"
				if level == "top" {
					servers.start(s)
					s.start(0)
				} else {
					s.start(0)
					top := s
					s = newSite(t, top.bubble, "low", "low-*")
					s.top, s.config.Parent, s.config.Pin = top, top.Address, top.Pin
					s.config.Token = top.root.do("token create --role overlord --name low").word()
					servers.start(s)
					s.start(0)
					token := top.root.do("token create --role overlord --name low").word()
					confirm += " --token-file " + s.write("recovery.token", token)
				}
				checkRelease(s, &servers, confirm)
			})
		})
	}
}

func checkRelease(s *site, servers *installations, confirm string) {
	db1, db2, diskless := servers.newServer(false), servers.newServer(false), servers.newServer(true)
	s.root.do("node add " + db1.mac + " db1")
	s.root.do("node add " + db2.mac + " db2")
	diskless.boot(wire.Finished)
	s.root.do("backup backup.tar.gz")
	unknown := servers.newServer(false)
	db1.boot(wire.Installed)
	unknown.boot(wire.Installed)

	s.restoreInPlace()
	db1.boot("")
	unknown.boot("")
	s.bubble.Pass(time.Minute)
	s.root.do("recover").prints("db[1,2] to be held", "provision.approve to be suspended")
	confirmed := s.root.do(confirm).prints("db[1,2] held", "provision.approve suspended")

	s.restart()
	db1.wantAnswer("is held")
	db2.wantAnswer("is held")
	unknown.wantAnswer("waiting for approval")
	diskless.wantAnswer("is provisioned")
	s.root.do("recover").prints("db[1,2] held", "provision.approve suspended").lacks("to do it")
	s.root.do("status").prints("db[1,2] held", "provision.approve suspended")

	s.root.typeAdvice(confirmed, `recover --confirm --keep \S+`).prints("provision.approve kept", "recovered")
	servers.newServer(true).wantAnswer("is provisioned")
	unknown.wantAnswer("waiting for approval")

	s.root.do("node set db1 boot=local")
	status := s.root.do("status").prints("db2 held").lacks("suspended")
	s.root.typeAdvice(status, `node set \S+ boot=provision`)
	db1.wantAnswer("its own disk")
	db2.wantAnswer("is provisioned")
	s.root.do("node set db2 boot=hold")
	s.root.do("status").lacks("db2 held")

	if s.top == nil { // A second restore holds the nodes again, although root keeps the rules.
		s.restoreInPlace()
		kept := s.root.do(confirm + " --keep provision.approve").prints("provision.approve kept")
		servers.newServer(true).wantAnswer("is provisioned")
		s.root.typeAdvice(kept, `node set \S+ boot=local`)
		db1.wantAnswer("its own disk")
		s.root.do("recover").prints("nothing is held")
	}
}

func TestRecoveryWithProvisioningOffStillHoldsNodes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		var servers installations
		servers.start(s)
		s.start(0)
		db1 := servers.newServer(false)
		s.root.do("node add " + db1.mac + " db1")
		s.root.do("backup backup.tar.gz")
		db1.boot(wire.Installed)

		s.Kill()
		noError(t, os.RemoveAll(s.State))
		s.restore().exits(0)
		s.Settings().Provision.Enabled = false
		s.Up()
		s.root.do("recover --confirm").prints("db1 held").lacks("provision.approve")

		s.Down()
		s.Settings().Provision.Enabled = true
		s.Up()
		db1.wantAnswer("is held")
	})
}

func TestLostChangesOfPeopleOutlastEnrolmentsAndACutIsNamed(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.root.do("backup backup.tar.gz")
		s.root.do("label set m01 frozen=yes")
		for i := range 21 {
			s.enrolWith(fmt.Sprintf("new%02d", i), "", "role=web")
		}
		for i := range 30 {
			s.root.do(fmt.Sprintf("group set g%02d m01", i))
		}

		s.restoreInPlace()
		s.bubble.Pass(time.Minute)
		s.root.do("recover").
			prints("labels.set m01, by local/root", "labels.set new20, by token/", "g29").
			prints("is truncated", "these kinds may be missing: by-token, groups.set\n")
	})
}

func TestRecoverDoesNotAdviseToRepeatAnInstallation(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		var servers installations
		servers.start(s)
		s.start(1)
		db1 := servers.newServer(false)
		s.root.do("node add " + db1.mac + " db1")
		s.root.do("node set db1 boot=local")
		s.root.do("backup backup.tar.gz")
		s.root.do("node set db1 boot=provision")
		db1.boot(wire.Installed)

		s.restoreInPlace()
		s.bubble.Pass(time.Minute)
		s.root.do("recover --confirm").prints("node.set db1", "do not repeat boot=provision").lacks("repeat it")
		db1.wantAnswer("its own disk")
	})
}
