package alerts

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/inbox"
)

func (s *scene) tryRemove(name string) error {
	_, err := s.RemoveDestination(s.as(true), &apipb.RemoveDestinationRequest{Name: name})
	return err
}

// tryTest asks for a test of a destination, and returns the last answer.
func (s *scene) tryTest(ctx context.Context, name string) (last *apipb.Destination, err error) {
	_, handler := apipbconnect.NewAlertServiceHandler(s.Service)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(caller.With(r.Context(), caller.From(ctx))))
	}))
	defer server.Close()
	stream, err := apipbconnect.NewAlertServiceClient(server.Client(), server.URL).
		TestDestination(ctx, &apipb.TestDestinationRequest{Name: name})
	s.must(err)
	defer stream.Close()
	for stream.Receive() {
		last = stream.Msg().Destination
	}
	return last, stream.Err()
}

func (s *scene) putFile(name string, text []byte, mode os.FileMode) {
	s.must(os.WriteFile(s.hooksDir()+"/"+name, text, mode))
}

func (s *scene) listed() (names []string) {
	r, err := s.Destinations(s.t.Context(), nil)
	s.must(err)
	for _, d := range r.Destinations {
		names = append(names, d.Name)
	}
	return names
}

func TestOperatorWithoutTheRightChangesAndTestsNoDestination(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	s.set("web", notify.Hook{URL: web.URL})
	coretest.WriteFile(t, s.Core, "policy.yaml", "- {operators: ann, methods: 'test.*', targets: '*'}\n")
	catalogue, err := methods.New(s.Core)
	s.must(err)
	s.Metrics = prometheus.NewRegistry()
	s.access = access.New(s.Core, catalogue)
	s.must(s.access.LoadPolicy())
	_, removed := s.RemoveDestination(s.as(false), &apipb.RemoveDestinationRequest{Name: "web"})
	_, tested := s.tryTest(s.as(false), "web")
	set := s.trySet(false, "new", neverSent)
	for what, err := range map[string]error{"set": set, "remove": removed, "test": tested} {
		if err == nil || !strings.Contains(err.Error(), "may not call overlord.alerts") {
			t.Errorf("%s: %v; want it denied", what, err)
		}
	}
	if got := fmt.Sprint(s.listed()); got != "[web]" || len(web.Posts()) > 0 {
		t.Errorf("the destinations are %s, and %d messages were sent", got, len(web.Posts()))
	}
}

func TestBadDestinationIsNotStored(t *testing.T) {
	s := newScene(t)
	for want, err := range map[string]error{
		"is not a valid name": s.trySet(true, "a b", neverSent),
		"unknown group db":    s.trySet(true, "web", notify.Hook{URL: neverSent.URL, Groups: []string{"db"}}),
		"not a valid kind":    s.trySet(true, "web", notify.Hook{URL: neverSent.URL, Service: "pigeon"}),
	} {
		if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v; want that it is invalid: %s", err, want)
		}
	}
	if got := s.listed(); len(got) > 0 {
		t.Errorf("the destinations are %q", got)
	}
}

func TestDestinationChangesOnlyWithTheStore(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	faults.Sweep(t, "SetDestination", func() error {
		if got := s.listed(); len(got) > 0 {
			t.Errorf("after a fault the destinations are %q", got)
		}
		return s.trySet(true, "web", neverSent)
	})
	r, err := s.SetDestination(s.as(true),
		&apipb.SetDestinationRequest{Name: "web", Settings: neverSent.ToAPI()})
	if err != nil || r.Replaced != neverSent.String() {
		t.Errorf("the answer to a second one is %v, %v; want it to name the first", r, err)
	}
	faults.Sweep(t, "RemoveDestination", func() error { return s.tryRemove("web") })
	if s.load(); len(s.listed()) > 0 {
		t.Errorf("after a restart the destinations are %q", s.listed())
	}
}

func TestListSaysWhyAProgramNeverRuns(t *testing.T) {
	s := newScene(t)
	s.putFile("page", []byte("#!/bin/sh\n"), 0o600)
	if d := s.describe("page"); !strings.Contains(d.GetProblem(), "make it executable") {
		t.Errorf("it is listed as %v", d)
	}
	s.putFile("../outside", []byte("#!/bin/sh\n"), 0o700)
	if d := s.describe("../outside"); d != nil {
		t.Errorf("a file outside the directory is listed as %v", d)
	}
}

func TestFileHidesAStoredDestinationUntilThatIsRemoved(t *testing.T) {
	s := newScene(t)
	s.set("chat", neverSent)
	s.putFile("chat", notify.Hook{URL: "https://file.invalid/"}.Script("/nowhere"), 0o700)
	s.rescan()
	s.wantNotice(apipb.NoticeWarning, "overrides the stored destination")
	r, err := s.RemoveDestination(s.as(true), &apipb.RemoveDestinationRequest{Name: "chat"})
	if err != nil || !strings.Contains(r.Destination.Does, "chat.invalid") {
		t.Errorf("removed is %v, %v; want the stored one", r, err)
	}
	s.wantNotice(apipb.NoticeInfo, "go to chat")
	if err := s.tryRemove("chat"); call.CodeOf(err) != call.Conflict {
		t.Errorf("the file is removed over the API: %v", err)
	}
}

// The command removes the file itself, and then tells the overlord.
func TestNoOkIsKeptForAFileThatWasRemoved(t *testing.T) {
	s := newScene(t)
	s.putFile("chat", neverSent.Script("/nowhere"), 0o700)
	s.rescan()
	s.raise(event.Critical, "db1", "disk")
	s.route()
	s.must(os.Remove(s.hooksDir() + "/chat"))
	if err := s.tryRemove("chat"); call.CodeOf(err) != call.NotFound {
		t.Errorf("the error is %v; want not found", err)
	}
	s.must(s.tidyQueues(t.Context()))
	s.raise(event.OK, "db1", "disk")
	s.route()
	s.wantQueues("after the removal", "")
}

func TestPassedTestEndsThePauseOfItsQueue(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	s.set("web", notify.Hook{URL: web.URL})
	l := newLane(store.AlertQueue{Destination: "web"}, s.usable["web"])
	s.lanes[l.queue], l.failure = l, &notify.Failure{Text: "refused", Lasting: true}
	d, err := s.tryTest(s.as(true), "web")
	if err != nil || d.GetName() != "web" || d.Problem != "" || len(l.retry) == 0 {
		t.Errorf("the answer is %v, %v, and the lane is woken %d times", d, err, len(l.retry))
	}
	s.must(os.Symlink("/bin/false", s.hooksDir()+"/page"))
	for name, want := range map[string]string{"page": "exit", "nosuch": "unknown alert destination"} {
		if _, err := s.tryTest(s.as(true), name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the test of %s ends with %v; want %q", name, err, want)
		}
	}
}
