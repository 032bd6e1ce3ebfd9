package core_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/store"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// countingPart counts how often its task, its service and its two session methods have run.
type countingPart struct{ runs atomic.Int32 }

func (c *countingPart) RecordBackup(context.Context, *apipb.RecordBackupRequest) (*apipb.RecordBackupResponse, error) {
	c.runs.Add(1)
	return &apipb.RecordBackupResponse{}, nil
}

func (c *countingPart) part() core.Part {
	route := session.HandleReport(session.MethodFacts, func(context.Context, *session.Session, []byte) error {
		c.runs.Add(1)
		return nil
	})
	return core.Part{
		Tasks:        []*core.Task{core.OnChange("count", core.NeverFails(func(context.Context) { c.runs.Add(1) }))},
		FromMachines: []session.Route{route},
		FromParent:   []session.Route{route},
		Notices:      func() []*apipb.Notice { return []*apipb.Notice{{Text: "overdue"}} },
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewBackupServiceHandler(c, options))
		},
	}
}

// callAll uses everything of a part once, and returns how many calls were refused as unavailable.
func callAll(t *testing.T, p core.Part) (refused int) {
	t.Helper()
	mux := http.NewServeMux()
	p.Mount(mux, connect.WithHandlerOptions())
	server := httptest.NewServer(mux)
	defer server.Close()

	if err := p.Tasks[0].Do(t.Context()); err != nil {
		t.Error(err)
	}
	client := apipbconnect.NewBackupServiceClient(server.Client(), server.URL)
	_, err := client.RecordBackup(t.Context(), &apipb.RecordBackupRequest{})
	if err != nil && apierr.FromPeer(err).Code == call.Unavailable {
		refused++
	}
	for _, route := range []session.Route{p.FromMachines[0], p.FromParent[0]} {
		if _, err := route.Answer(t.Context(), nil, nil); call.CodeOf(err) == call.Unavailable {
			refused++
		}
	}
	return refused
}

func TestPartWorksInAHoldOnlyIfItSaysSo(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	var plain, declared countingPart
	plainPart, err := co.StopInHold(plain.part())
	if err != nil {
		t.Fatal(err)
	}
	declaredPart, err := co.StopInHold(declared.part().AlsoInHold())
	if err != nil {
		t.Fatal(err)
	}

	co.Storage.Hold(t.Context(), "a test")
	if refused := callAll(t, plainPart); refused != 3 || plain.runs.Load() != 0 {
		t.Errorf("without a declaration: %d runs and %d refusals; want 0 and 3", plain.runs.Load(), refused)
	}
	if refused := callAll(t, declaredPart); refused != 0 || declared.runs.Load() != 4 {
		t.Errorf("with a declaration: %d runs and %d refusals; want 4 and 0", declared.runs.Load(), refused)
	}
	if plain, declared := plainPart.Notices(), declaredPart.Notices(); len(plain) != 0 || len(declared) != 1 {
		t.Errorf("the notices are %v without a declaration, and %v with one; want none and one", plain, declared)
	}

	if err := co.Storage.EndHold(t.Context(), func(*store.Tx) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if refused := callAll(t, plainPart); refused != 0 || plain.runs.Load() != 4 {
		t.Errorf("after the hold: %d runs and %d refusals; want 4 and 0", plain.runs.Load(), refused)
	}
	if notices := plainPart.Notices(); len(notices) != 1 {
		t.Errorf("after the hold, the notices are %v; want one", notices)
	}
}

func TestMethodOnTheReaderIsRefusedInAHold(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	serve := func(s *session.Session, id uint64, _ *fleetpb.Call) { go co.Reply(s, id, nil, nil) }
	route := session.HandleOnReader(session.MethodFacts, serve)
	part, err := co.StopInHold(core.Part{FromMachines: []session.Route{route}})
	if err != nil {
		t.Fatal(err)
	}
	caller, _ := sessiontest.Link(t, "minion/web1", nil, part.FromMachines[0].Serve)

	if err := caller.Ask(t.Context(), session.MethodFacts, nil, nil); err != nil {
		t.Errorf("before the hold, the call gives %v", err)
	}
	co.Storage.Hold(t.Context(), "a test")
	if err := caller.Ask(t.Context(), session.MethodFacts, nil, nil); call.CodeOf(err) != call.Unavailable {
		t.Errorf("during the hold, the call gives %v; want unavailable", err)
	}
}

func TestPartThatCannotWaitNeedsADeclaration(t *testing.T) {
	t.Parallel()
	for field, part := range map[string]core.Part{
		"Run":        {Run: func(context.Context) {}},
		"Arrived":    {Arrived: func(*session.Session) {}},
		"Life":       {Life: directory.Hooks{}},
		"OnJobStart": {OnJobStart: func(call.JobID) {}},
	} {
		if _, err := new(core.Core).StopInHold(part); err == nil {
			t.Errorf("a part with %s is accepted, and would act on the data of a backup", field)
		}
	}
}
