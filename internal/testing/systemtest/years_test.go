//go:build system

package systemtest_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

const (
	halfDay = 12 * time.Hour
	week    = 7 * 24 * time.Hour
)

// TestFleetYears lets weeks pass over a fleet that has everything turned on: 8 of them, or
// DOMINION_WEEKS, such as the 156 of `make years`. After each one all machines that are on
// have carried out orders, and every audit log holds; at the end nothing grows.
// By day it tries PostgreSQL alone.
func TestFleetYears(t *testing.T) {
	t.Parallel()
	weeks := 8
	if s := os.Getenv("DOMINION_WEEKS"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 4 {
			t.Fatalf("DOMINION_WEEKS=%s; want a number of 4 or more", s)
		}
		weeks = n
	}
	for _, x := range []struct {
		name   string
		server func(t *testing.T) *pgtest.Server
	}{
		{"TwoHostsOnPostgres", func(t *testing.T) *pgtest.Server { return pgtest.New(t) }},
		{"SQLite", func(*testing.T) *pgtest.Server { return nil }},
	}[:night.Or(1, 2)] {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			newLasting(t, x.server(t)).live(weeks)
		})
	}
}

// live lets weeks pass.
func (y *lasting) live(weeks int) {
	y.t.Helper()
	g := make(growth)
	defer func() { y.t.Logf("figure: %s: %d of %d weeks have passed", y.t.Name(), y.week, weeks) }()
	for n := range weeks {
		y.happens(n, weeks)
		for range week / halfDay {
			y.clock.Pass(halfDay)
			y.orders()
		}
		y.watching.goesOn()
		y.weekly()
		y.measure(g, weeks)
		y.week++
	}
	g.check(y.t)
}

// happens is what goes wrong in a week of so many. What takes months happens in all that
// time, and what takes a moment again and again.
func (y *lasting) happens(n, weeks int) {
	y.t.Helper()
	switch n {
	case weeks / 8:
		y.off("m05", "m06")
	case weeks / 4:
		y.low.overlord.stop()
	case weeks / 2: // the three years are more than a year on: longer than any certificate of theirs lasts
		y.back("m05", "m06")
		y.subBack()
	}
	switch n % 8 {
	case 3:
		y.wrong(500 * 24 * time.Hour)
	case 5:
		y.wrong(-500 * 24 * time.Hour)
	case 6:
		y.takeOver()
	}
}

// off switches machines off.
func (y *lasting) off(names ...string) {
	y.t.Helper()
	for _, name := range names {
		y.machines[name].kill()
		delete(y.machines, name)
	}
}

// back switches machines on again. Their certificates may have expired meanwhile.
func (y *lasting) back(names ...string) {
	y.t.Helper()
	for _, name := range names {
		y.on(name)
		y.hosts[0].until(name+" is back", func() bool {
			return strings.Contains(y.alice.run("ping", name).out.String(), "alive")
		})
	}
}

// subBack starts the sub-overlord again. If its certificate has expired meanwhile, it needs the host of the
// root's key.
func (y *lasting) subBack() {
	y.t.Helper()
	if y.active != 0 {
		y.takeOver()
	}
	y.low.launch()
	y.low.answers()
	wait.Within(y.t, 3*wait.Patience, "the sub-overlord and its machines are back", func() bool {
		st := y.low.status()
		return st.Connected == uint64(lastingBelow) && st.Parent.GetConnected()
	})
}

// wrong lets every clock of the fleet be wrong for as long as the hourly looks take.
func (y *lasting) wrong(by time.Duration) {
	y.t.Helper()
	y.clock.Wrong(by)
	select {
	case <-time.After(time.Hour / waitsDivided):
	case <-y.t.Context().Done():
	}
	y.clock.Wrong(0)
	y.hosts[0].until("all machines are there when the clock is right again", func() bool {
		return y.alice.run("ping", y.those()).cmd.ProcessState.ExitCode() == 0
	})
	y.awaitRightCertificates()
	y.verified()
}

// awaitRightCertificates waits until no agent uses a certificate from a clock that was behind. The overlord tolerates
// one for a day, which would pass here before the agent's next look at its clock.
func (y *lasting) awaitRightCertificates() {
	y.t.Helper()
	for _, m := range y.machines {
		y.hosts[0].awaitValidCertificate(m, "overlord", y.clock.Now())
	}
	if y.low.overlord.hasEnded() {
		return
	}
	for _, m := range y.below {
		y.low.awaitValidCertificate(m, "low", y.clock.Now())
	}
}

// awaitValidCertificate waits until an agent has a session with a certificate that lasts beyond now.
func (s *site) awaitValidCertificate(m *daemon, overlord string, now time.Time) {
	s.t.Helper()
	s.until(m.name+" has a session with a valid certificate", func() bool {
		end := leafEnd(s.t, s.dir, m.name, "certs", overlord+".crt")
		said := m.said()
		granted := strings.LastIndex(said, `"until":"`) // The log may lag behind the file.
		return end.After(now) && strings.Contains(said[granted:], end.UTC().Format(time.RFC3339)) &&
			strings.Contains(said[granted:], `"session opened"`)
	})
}

// takeOver restarts the overlord, or has its other host take over.
func (y *lasting) takeOver() {
	y.t.Helper()
	old := y.hosts[y.active]
	old.overlord.stop()
	if len(y.hosts) > 1 {
		y.active = 1 - y.active
	} else {
		old.launch()
		old.answers()
	}
	y.hosts[0].until("all machines are back", func() bool {
		return y.alice.run("ping", y.those()).cmd.ProcessState.ExitCode() == 0
	})
	y.hosts[y.active].answers()
	if len(y.hosts) > 1 {
		old.launch()
		old.overlord.awaitSaid("standing by")
	}
}

// those are the machines that are on.
func (y *lasting) those() string { return strings.Join(slices.Sorted(maps.Keys(y.machines)), ",") }

// orders wants each machine that is on to carry out an order.
func (y *lasting) orders() {
	y.t.Helper()
	y.alice.run("call", y.those(), "test.ping", "-o", "json").exits(0).account(slices.Sorted(maps.Keys(y.machines))...)
}

// weekly is what is done once in a week.
func (y *lasting) weekly() {
	y.t.Helper()
	on := slices.Sorted(maps.Keys(y.machines))
	y.hosts[y.active].remembered(y.hosts[0], on...)
	y.renewed()
	y.alice.run("run", y.those(), "-o", "json", "--", "true").exits(0).account(on...)
	y.alice.run("call", "m01", "hello.do").exits(0).prints("hello")
	y.legacy()
	y.boot()
	y.confd.site = y.hosts[y.active]
	y.confd.ask("m02", y.confd.names...)
	if !y.low.overlord.hasEnded() {
		below := []string{"low-1", "low-2", "low-3", "low-4", "low-5"}[:lastingBelow]
		y.alice.run(y.low.orders("call", "*", "test.ping", "-o", "json")...).exits(0).account(below...)
	}
	y.verified()
}

// verified waits until all logs hold: while old records are removed it is to be tried again.
func (y *lasting) verified() {
	y.t.Helper()
	y.hosts[0].until("the overlord's log and those of all machines hold", func() bool {
		return y.alice.run("audit", "verify", "--fleet").cmd.ProcessState.ExitCode() == 3 // It leaves out low.
	})
}

// renewed waits until no certificate that is in use ends so soon that the week to come would
// be too short: real programs have an hour for what takes them seconds here.
func (y *lasting) renewed() {
	y.t.Helper()
	files := []string{filepath.Join(y.watching.home, ".config/dominion/bob/cert.pem")}
	overlords := []*site{y.hosts[y.active]}
	if y.active == 0 {
		files = append(files, filepath.Join(y.hosts[0].state, "operator.crt"))
	}
	if !y.low.overlord.hasEnded() {
		overlords, files = append(overlords, y.low), append(files, filepath.Join(y.low.state, "tls.crt"))
	}
	for _, file := range files {
		y.hosts[0].until(file+" is renewed", func() bool {
			if leafEnd(y.t, file).Sub(y.clock.Now()) > 8*day {
				return true
			}
			y.watching.goesOn()
			y.clock.Pass(time.Minute) // half a day may have passed in the middle of a renewal, and the next try waits for minutes
			return false
		})
	}
	for _, s := range overlords {
		s.until("the certificates of machines are renewed", func() bool {
			resp, err := s.conn.Fleet.Minions(y.t.Context(), &apipb.MinionsRequest{Target: "*"})
			if err != nil {
				y.t.Fatal(err)
			}
			return !slices.ContainsFunc(resp.Minions, func(m *apipb.Minion) bool {
				return m.Connected && time.UnixMilli(m.CertExpiresMs).Sub(y.clock.Now()) < 10*day
			})
		})
	}
	logs := slices.Collect(maps.Values(y.machines))
	if !y.low.overlord.hasEnded() {
		logs = append(logs, y.below...)
	}
	for _, m := range logs {
		y.hosts[0].until(m.name+" has a session with its newest certificate", func() bool {
			said := m.said()
			return strings.LastIndex(said, `"session opened"`) > strings.LastIndex(said, `"certificate renewed"`)
		})
	}
}
