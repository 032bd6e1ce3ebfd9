package sessiontable

import (
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
)

func TestClonedNameGetsNoOrdersUntilTheTwinIsRenamed(t *testing.T) {
	t.Parallel()
	f := fleetOf("db", "web")
	_, leave := f.AddTwin("web", "key", "two machines")
	f.CloneRenamed("web")
	if err := f.CloneError("web"); call.CodeOf(err) != call.Unavailable || f.CloneError("db") != nil {
		t.Errorf("while the twin is connected: %v; want only web unavailable", err)
	}
	leave()
	if f.CloneRenamed("web"); f.CloneError("web") != nil {
		t.Errorf("after the twin has left under a new name: %v", f.CloneError("web"))
	}
}

func TestNewKeyEndsAClone(t *testing.T) {
	t.Parallel()
	f := fleetOf()
	s := join(t, f, "web")
	f.AddTwin("web", pki.FingerprintOf(s.PeerCert()), "two machines")
	if f.Join(s, time.Now(), never); f.CloneText("web") == "" {
		t.Error("a session with the shared key ends the clone")
	}
	if join(t, f, "web"); f.CloneText("web") != "" {
		t.Error("a machine with a new key is still cloned")
	}
}

func TestCloneEventOpensOnceAndClosesAfterAWait(t *testing.T) {
	t.Parallel()
	f := fleetOf("db", "web")
	_, leave := f.AddTwin("web", "key", "two machines")
	open := []store.Event{{Machine: "web", Name: "away"}, {Machine: "db", Name: "away"}}
	due := f.CloneEvents(open, time.Now(), time.Hour)
	if len(due) != 1 || due[0].Machine != "web" || due[0].Level != int(event.Critical) || due[0].Value != "key" {
		t.Fatalf("at first: %+v; want one critical event of web", due)
	}
	open = append(open, due...)
	leave()
	if due := f.CloneEvents(open, time.Now(), time.Hour); len(due) != 0 {
		t.Errorf("just after the twin has left: %+v; want nothing", due)
	}
	due = f.CloneEvents(open, time.Now().Add(2*time.Hour), time.Hour)
	if len(due) != 1 || due[0].Machine != "web" || due[0].Level != int(event.OK) || f.CloneText("web") != "" {
		t.Errorf("after the wait: %+v; want the end of the event", due)
	}
}
