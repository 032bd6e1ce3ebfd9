package eventstore

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
)

// scene is a Keeper on a real store.
type scene struct {
	*Keeper
	t      *testing.T
	faults *faulttest.Faults
	log    strings.Builder // The test reads it only while nothing else runs.
}

func newScene(t *testing.T) *scene {
	co, faults := coretest.OpenWithFaults(t)
	s := &scene{t: t, faults: faults}
	co.Log = slog.New(slog.NewTextHandler(&s.log, nil))
	co.Config.Groups.Dir = t.TempDir()
	s.Keeper = New(co, targets.New(co, access.New(co, nil)))
	s.must(s.Open(t.Context()))
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// fault returns a critical event that a machine has reported so long ago.
func fault(machine, name string, ago time.Duration) store.Event {
	at := time.Now().Add(-ago)
	return store.Event{
		Source: machine, Machine: machine, Name: name, Level: int(event.Critical), Time: at, Since: at, Received: at,
	}
}

func (s *scene) raise(events ...store.Event) {
	s.t.Helper()
	s.must(s.Raise(s.t.Context(), events))
}

// wantStored checks the events in the store, and that the watchers know of the newest.
func (s *scene) wantStored(want string) {
	s.t.Helper()
	rows, err := s.Storage.DB.Events(s.t.Context(), store.EventQuery{Limit: 100})
	s.must(err)
	var got []string
	var last int64
	for _, e := range rows {
		got, last = append(got, fmt.Sprint(event.Level(e.Level), " ", e.Machine, " ", e.Name)), e.ID
	}
	if announced, _ := s.Newest(); strings.Join(got, ", ") != want || announced != last {
		s.t.Errorf("the store has %q up to id %d, and %d is announced; want %q", got, last, announced, want)
	}
}

// logged runs work that reports its errors to the log, and returns the log as an error if it has the message.
func (s *scene) logged(message string, work func()) error {
	s.log.Reset()
	if work(); strings.Contains(s.log.String(), message) {
		return errors.New(s.log.String())
	}
	return nil
}
