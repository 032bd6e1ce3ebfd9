package minion

import (
	"crypto/ecdsa"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/roster/rostertest"
)

// stoppedStation returns the state directory of a machine that has enrolled as name, with no agent on it.
func stoppedStation(t *testing.T, name string) *station {
	s := closedStation(t, DeadEnd(t))
	key := Must[*ecdsa.PrivateKey](t)(pki.NewKey())
	PutFile(t, s.path("minion.key"), string(Must[[]byte](t)(pki.MarshalKey(key))))
	PutFile(t, s.path("root.crt"), string(pki.MarshalCerts(s.f.Root.Cert)))
	PutFile(t, s.path("certs/dc1.crt"), string(pki.MarshalCerts(s.f.Chain(t, name, key.Public(), time.Now())...)))
	return s
}

func (s *station) read(name string) string {
	s.t.Helper()
	return string(Must[[]byte](s.t)(os.ReadFile(s.path(name))))
}

func TestAgentDoesNotStartWithoutAFileThatItCannotRead(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"root.crt", "certs/dc1.crt", "overlords", "revoked", "events"} {
		s := stoppedStation(t, "web1")
		PutFolder(t, s.path(name))
		WantError(t, s.restart(), name+": is a directory")
	}
	for name, says := range map[string]string{
		"": "state directory", "certs": "certs: ", "log": "open audit log", "journal": "journal",
	} {
		s := stoppedStation(t, "web1")
		PutFile(t, s.path(name), "")
		WantError(t, s.restart(), says)
	}
}

func TestAgentDoesNotStartWithoutItsRoot(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "web1")
	PutFile(t, s.path("root.crt"), string(pki.MarshalCerts(s.f.Alice.Cert)))
	if err := s.restart(); !errors.Is(err, pki.ErrUntrusted) {
		t.Errorf("with a leaf for a root: %v", err)
	}
	WantNil(t, errors.Join(os.Remove(s.path("root.crt")), os.RemoveAll(s.path("certs"))))
	PutFile(t, s.path("revoked"), string(s.f.Revoking(t, 1)))
	WantError(t, s.restart(), "a root certificate that this machine no longer has")
	s.conf.Pin = ""
	WantError(t, s.restart(), "has not enrolled yet")
}

func TestAgentStartsDespiteFilesThatAnOverlordSuppliesAgain(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "web1")
	PutFolder(t, s.path("certs/old"))
	PutFile(t, s.path("certs/dc2.crt"), "noise")
	PutFile(t, s.path("overlords"), `{"a:1":"dc1","b:1":7}`)
	PutFile(t, s.path("later"), `{"a":{},"b":7}`)
	PutFile(t, s.path("rules"), "noise")
	WantNil(t, s.restart())
	if !s.isEnrolledWith("dc1") || s.isEnrolledWith("dc2") || s.isEnrolledWith("old") {
		t.Error("want it enrolled with dc1 only")
	}
	if got := s.read("later.damaged"); got != `{"a":{},"b":7}` {
		t.Errorf("the copy of the notes is %q", got)
	}
	s.book.Want(t, "certificate is not usable", 1)
	s.book.Want(t, "cannot read the saved rules", 1)
}

func TestRenamedMachineHasAKeyForEachName(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "old")
	old := s.read("minion.key")
	WantNil(t, s.restart())
	renamed := s.read("minion.key")
	if renamed == old || s.read("keys/old.key") != old || s.isEnrolledWith("dc1") {
		t.Fatal("the new name has the key or the certificate of the old one")
	}
	WantNil(t, s.restart())
	if s.read("minion.key") != renamed {
		t.Error("a second start made another key")
	}
	s.conf.Name = "old"
	for range 2 {
		WantNil(t, s.restart())
		if s.read("minion.key") != old || !s.isEnrolledWith("dc1") {
			t.Error("the old name did not get its key and certificate back")
		}
	}
	if Exists(s.path("keys/old.key")) {
		t.Error("the copy of the key in use is left")
	}
}

func TestRenamingKeepsTheKeyUnlessItCanBeSetAside(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"keys/web1.key", "keys/old.key"} {
		s := stoppedStation(t, "old")
		old := s.read("minion.key")
		PutFolder(t, s.path(name))
		WantError(t, s.restart(), name)
		if s.read("minion.key") != old {
			t.Errorf("with a folder for %s, the key was replaced", name)
		}
	}
}

func TestResetMachineTellsItsFormerNameOnce(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "web0")
	PutFile(t, s.path("certs/a.crt"), "noise")
	if former, err := ResetIdentity(s.conf.State); former != "web0" || err != nil {
		t.Fatalf("ResetIdentity = %q, %v", former, err)
	}
	if Exists(s.path("minion.key")) || Exists(s.path("certs")) || !Exists(s.path("root.crt")) {
		t.Fatal("want the root kept, and key and certificates gone")
	}
	WantNil(t, s.restart())
	o := NewOverlord(t, s.f)
	if got := Piped(t, s.enrolled().agent, o).Session.PeerHello().FormerName; got != "web0" {
		t.Errorf("HELLO names %q; want web0", got)
	}
	wait.Until(t, "the former name is forgotten", func() bool { return !Exists(s.path("former")) })
}

func TestResetAfterARevocationKeepsTheLog(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "web1")
	PutFile(t, s.path("log/0.log"), "evidence")
	WantNil(t, ResetRevoked(s.conf.State))
	if s.read("log.revoked/0.log") != "evidence" || Exists(s.path("minion.key")) || Exists(s.path("former")) {
		t.Error("want the log set aside, and neither a key nor a former name")
	}
}

func TestResetRemovesNothingUnlessItOwnsTheState(t *testing.T) {
	t.Parallel()
	s := closedStation(t, DeadEnd(t))
	if former, err := ResetIdentity(s.conf.State); former != "" || err != nil || Exists(s.conf.State) {
		t.Errorf("without a state directory: %q, %v; want none to be made", former, err)
	}
	for says, prepare := range map[string]func(s *station){
		"other users": func(s *station) { WantNil(t, os.Chmod(s.conf.State, 0o755)) },
		"in use":      func(s *station) { WantNil(t, s.restart()) },
		"former":      func(s *station) { PutFolder(t, s.path("former")) },
	} {
		s := stoppedStation(t, "web1")
		prepare(s)
		_, err := ResetIdentity(s.conf.State)
		if WantError(t, err, says); !Exists(s.path("minion.key")) {
			t.Errorf("%s: the key is gone", says)
		}
	}
}

func TestAgentRunsWithoutALog(t *testing.T) {
	t.Parallel()
	c := configIn(t, NewFleet(t))
	c.Listen = "127.0.0.1:0"
	WantNil(t, Run(Cancelled(t), c, nil))
}

func TestNewRootSetsAsideOnlyWhatBelongsToTheOldOne(t *testing.T) {
	t.Parallel()
	s, pin := stoppedStation(t, "web1"), NewFleet(t).Trust.Pin()
	WantNil(t, s.restart())
	PutFile(t, s.path("rules"), "{}")
	PutFile(t, s.path("schedules/state"), "{}")
	PutFile(t, s.path("roster"), string(rostertest.First(pin, "{operators: alice, methods: '*', targets: '*'}").Encode()))
	WantNil(t, s.restart())

	aside := Must[[]string](t)(s.dir.List("root-" + roster.Shorten(s.f.Trust.Pin())))
	if !slices.Equal(aside, []string{"certs", "log", "root.crt", "rules", "schedules"}) || s.agent.Trust().Pin() != pin {
		t.Errorf("%q were set aside, and the pin is %s", aside, s.agent.Trust().Pin())
	}
	wantOnlyDeclaredFiles(t, s.conf.State)
}

func TestResetLeavesNoEarlierLogForAnImage(t *testing.T) {
	t.Parallel()
	s, folders := stoppedStation(t, "web1"), []string{"log.before-1", "log.before-2", "log.revoked", "root-abc"}
	for _, name := range folders {
		PutFile(t, s.path(name+"/0.log"), "an order")
	}

	Must[string](t)(ResetIdentity(s.conf.State))
	for _, name := range folders {
		if Exists(s.path(name)) {
			t.Errorf("%s is left", name)
		}
	}
}

func TestDamagedRootOrKeyNamesItsRepair(t *testing.T) {
	t.Parallel()
	s := stoppedStation(t, "web1")
	root := s.read("root.crt")
	PutFile(t, s.path("root.crt"), "\x00\x00")
	WantError(t, s.restart(), "delete that file, and set pin")
	WantNil(t, os.Remove(s.path("root.crt")))
	WantNil(t, s.restart())
	if !s.isEnrolledWith("dc1") || s.read("root.crt") != root {
		t.Error("want it enrolled, and root.crt back")
	}

	PutFile(t, s.path("minion.key"), "\x00\x00")
	WantError(t, s.restart(), "dominion minion reset")
}
