package minion

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/minion/identity"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
)

func TestEnrolOnceStopsAtTheFirstAnswer(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	first, second := NewOffice(f), NewOffice(f)
	first.Pending = 1
	c := configIn(t, f, NewOverlord(t, f).ListenWith(first).Addr, NewOverlord(t, f).ListenWith(second).Addr)
	if err := EnrolOnce(t.Context(), c); !errors.Is(err, identity.ErrWaiting) || identity.EnrolledName(c.State) != "" {
		t.Errorf("while the request waits: %v", err)
	}
	if err := EnrolOnce(t.Context(), c); err != nil || identity.EnrolledName(c.State) != "web1" || second.Requests() != 0 {
		t.Errorf("after the signature: %v, with %d requests at the second address", err, second.Requests())
	}
}

func TestEnrolAsksEachOverlordOnce(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	dc1, dc2 := NewOffice(f), NewOffice(f)
	c := configIn(t, f, NewOverlord(t, f).ListenWith(dc1).Addr)
	WantNil(t, Enrol(t.Context(), c, nil))
	c.Overlords = append(c.Overlords, NewOverlord(t, f).ListenWith(dc1).Addr,
		OtherOverlord(t, f, "dc2").ListenWith(dc2).Addr)
	WantNil(t, Enrol(t.Context(), c, nil))
	if dc1.Requests() != 1 || dc2.Requests() != 1 || !Exists(filepath.Join(c.State, "certs/dc2.crt")) {
		t.Errorf("the two hosts of dc1 were asked %d times, and dc2 %d times", dc1.Requests(), dc2.Requests())
	}
}

func TestEnrolLeavesAnotherIdentityAlone(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "old")
	of := NewOffice(s.f)
	s.conf.Overlords = []string{NewOverlord(t, s.f).ListenWith(of).Addr}
	WantError(t, Enrol(t.Context(), s.conf, nil), "would overwrite them")
	s.conf.Name = "old"
	WantNil(t, s.restart())
	if err := Enrol(t.Context(), s.conf, nil); !errors.Is(err, pki.ErrLocked) || of.Requests() != 0 {
		t.Errorf("beside a running agent: %v, after %d requests", err, of.Requests())
	}
}

// A machine whose certificate is not valid yet gets no session: it enrols again by itself.
func TestCertificateFromTheFutureIsAskedForAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	of.Now = func() time.Time { return time.Now().Add(500 * 24 * time.Hour) }
	o := NewOverlord(t, f).ListenWith(of)
	dir := filepath.Join(t.TempDir(), "s")
	WantNil(t, enrolAt(t, o, dir))
	again := filepath.Join(t.TempDir(), "s")
	cfg := Config{Name: "web1", State: again, Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert)}
	if err := Enrol(t.Context(), cfg, NewLogger(t)); err != nil {
		t.Fatal(err)
	}
	of.SetClock(time.Now)
	start(t, Config{Name: "web1", State: dir, Overlords: []string{o.Addr}})
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)

	// So does the command that only enrols.
	if err := Enrol(t.Context(), cfg, NewLogger(t)); err != nil {
		t.Fatal(err)
	}
	certs := Must[[]*x509.Certificate](t)(pki.ParseCerts(Must[[]byte](t)(os.ReadFile(filepath.Join(again, "certs/dc1.crt")))))
	if time.Now().Before(certs[0].NotBefore) {
		t.Error("minion enrol leaves a certificate that is not valid yet")
	}
}
