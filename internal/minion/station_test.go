package minion

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/minion/candidate"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
)

// configIn returns a configuration that names nothing outside the test's folder.
func configIn(t testing.TB, f *Fleet, overlords ...string) Config {
	dir := t.TempDir()
	return Config{
		Name: "web1", State: filepath.Join(dir, "state"), Overlords: overlords, Pin: pki.Pin(f.Root.Cert),
		ModulesDir: filepath.Join(dir, "modules.d"), ChecksDir: filepath.Join(dir, "checks"),
		Confd: Confd{Listen: candidate.Off}, Root: dir,
	}
}

// station is a daemon that is open and does not run, so that a test can drive each of its parts.
type station struct {
	*daemon
	t    *testing.T
	f    *Fleet
	addr string // No overlord answers at this configured address.
	conf Config
	book *Logbook
}

// closedStation returns a station that is not open yet.
func closedStation(t *testing.T, addr string) *station {
	f := NewFleet(t)
	s := &station{t: t, f: f, addr: addr, conf: configIn(t, f, addr), book: new(Logbook)}
	t.Cleanup(s.shut)
	return s
}

func newStation(t *testing.T) *station {
	t.Helper()
	s := closedStation(t, DeadEnd(t))
	WantNil(t, s.restart())
	return s
}

// underFakeTime runs a test of an enrolled station under synctest.
func underFakeTime(t *testing.T, test func(t *testing.T, s *station)) {
	addr := DeadEnd(t)
	synctest.Test(t, func(t *testing.T) {
		s := closedStation(t, addr)
		WantNil(t, s.restart())
		test(t, s.enrolled())
	})
}

func (s *station) shut() {
	if s.daemon != nil {
		_ = s.close() // The test may have broken or closed its files.
	}
}

// restart opens the state directory as a new process does.
func (s *station) restart() error {
	s.shut()
	cfg, err := s.conf.check()
	if err != nil {
		return err
	}
	s.daemon, err = openDaemon(launch{cfg: cfg, started: s.conf, log: s.book.Logger(), stop: func(error) {}})
	return err
}

func (s *station) path(name string) string { return filepath.Join(s.conf.State, name) }

// enrolled gives the station a certificate of dc1, and restarts it.
func (s *station) enrolled() *station {
	s.t.Helper()
	PutFile(s.t, s.path("root.crt"), string(pki.MarshalCerts(s.f.Root.Cert)))
	PutFile(s.t, s.path("certs/dc1.crt"), string(pki.MarshalCerts(s.f.Chain(s.t, "web1", s.key.Public(), time.Now())...)))
	WantNil(s.t, s.restart())
	return s
}

// isEnrolledWith reports whether an overlord may have a session.
func (s *station) isEnrolledWith(name string) bool {
	return s.agent.IsOverlord(pki.Identity{Role: pki.Overlord, Name: name})
}
