package eventhooks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/metatest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/enrol"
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
	co.Config.Hooks.Dir = t.TempDir()
	s.Keeper = New(co, eventstore.New(co, nil))
	s.Prepare()
	s.must(s.events.Open(t.Context()))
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

func (s *scene) raise(e store.Event) {
	s.t.Helper()
	s.must(s.events.Raise(s.t.Context(), []store.Event{e}))
}

func (s *scene) setCursor(id string) {
	s.t.Helper()
	s.must(s.Storage.DB.Update(s.t.Context(), func(tx *store.Tx) error {
		return metatest.Set(s.t.Context(), tx, "events_hooked", id)
	}))
}

// logged returns the log of some work as an error, if it has the message.
func (s *scene) logged(message string, work func()) error {
	s.log.Reset()
	work()
	if strings.Contains(s.log.String(), message) {
		return errors.New(s.log.String())
	}
	return nil
}

const failingProgram = "#!/bin/sh\nexit 1\n"

func (s *scene) putHook(name, text string) {
	file := filepath.Join(s.Config.Hooks.Dir, name)
	s.must(os.MkdirAll(filepath.Dir(file), 0o700))
	s.must(os.WriteFile(file, []byte(text), 0o700))
}

// runHooks runs the hooks for a while of simulated time, and returns the stored cursor.
func (s *scene) runHooks(d time.Duration) string {
	ctx, stop := context.WithTimeout(s.t.Context(), d)
	defer stop()
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	running.Wait()
	cursor, err := metatest.Get(s.t.Context(), s.Storage.DB, "events_hooked")
	s.must(err)
	return cursor
}

func TestHooksGoOnAfterAFaultOfTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		s.putHook("event/page", failingProgram)
		for i := range hookWidth + 1 {
			s.raise(fault("db1", fmt.Sprint("r", i), 2*hookLate))
		}
		s.faults.Sweep(t, "eventhooks.(*Keeper).Run", func() error {
			s.setCursor("0")
			return s.logged("event hooks are delayed", func() {
				if cursor := s.runHooks(hookRetry + time.Second); cursor != fmt.Sprint(hookWidth+1) {
					t.Errorf("after the retry the cursor is %s; want it behind all events", cursor)
				}
			})
		})
	})
}

func TestEventThatWaitedTooLongReachesNoHook(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.putHook("event/page", failingProgram)
	s.raise(fault("db1", "disk", 2*hookLate))
	done, err := s.hookNext(t.Context(), 0, 1)
	if err != nil || done != 1 || len(s.ListNotices()) > 0 || !strings.Contains(s.log.String(), "waited too long") {
		t.Errorf("the cursor is %d, %v, with the notices %v and the log %s", done, err, s.ListNotices(), &s.log)
	}
	if done, err = s.hookNext(t.Context(), 1, 9); err != nil || done != 9 {
		t.Errorf("after events that were pruned the cursor is %d, %v; want 9", done, err)
	}
}

func TestNewHookGetsNoEarlierEvents(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for i := range int64(hookWidth + 1) {
		s.raise(fault("db1", fmt.Sprint("r", i), 0))
	}
	if done, err := s.hookNext(t.Context(), 0, hookWidth+1); err != nil || done != hookWidth+1 {
		t.Errorf("without a hook the cursor moves to %d, %v; want it behind all events", done, err)
	}
	s.putHook("event/page", failingProgram)
	if done, err := s.hookedUpTo(t.Context()); err != nil || done != hookWidth+1 {
		t.Errorf("the new hook begins after event %d, %v", done, err)
	}
}

func TestFileOfADestinationIsLeftToAlertsOnlyAtTheEventPoint(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	script := string(notify.Hook{URL: "http://127.0.0.1:1"}.Script("/nowhere"))
	for point, want := range map[string]bool{PointEvent: false, enrol.HookPoints()[0]: true} {
		if s.putHook(point+"/chat", script); s.Runner.Has(point) != want {
			t.Errorf("at %s it is run: %t; want %t", point, !want, want)
		}
	}
}

func TestProgramsThatNeverRunAreReported(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.putHook("events/first", failingProgram)
	s.putHook("events/second", failingProgram)
	if s.logged("hook programs never run", s.WarnOfStrays) == nil {
		t.Errorf("the log has no warning: %s", &s.log)
	}
	if got := s.ListNotices(); len(got) != 1 || !strings.HasSuffix(got[0].Text, "hook point (and 1 more)") {
		t.Errorf("the notices are %v; want one for both", got)
	}
	s.Config.Hooks.Dir += "/events/first"
	if s.logged("cannot check the hooks", s.Prepare) == nil {
		t.Errorf("a file in the place of the directory gives no warning: %s", &s.log)
	}
}

func TestHookGetsTheConfiguredTimeAndStateAndItsFailureIsLogged(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.Config.Hooks.Timeout = settings.Duration(wait.Patience)
	s.Prepare()
	s.must(os.Mkdir(s.Runner.Dir(PointEvent), 0o700))
	s.must(os.Symlink("/bin/false", s.Runner.Dir(PointEvent)+"/page"))
	if s.Runner.Timeout != wait.Patience || !slices.Contains(s.Runner.Env, "DOMINION_STATE="+s.Config.State) {
		t.Errorf("hooks get %s and the variables %q", s.Runner.Timeout, s.Runner.Env)
	}
	run := func() { s.runHooksFor(t.Context(), []store.Event{fault("db1", "disk", 0)}) }
	if s.logged("event hook failed", run) == nil {
		t.Errorf("the log has no warning: %s", &s.log)
	}
}
