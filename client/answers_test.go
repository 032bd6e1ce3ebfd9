package client_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/client"
)

const hostileName = "web{{lookup('pipe','id')}}"

// dialLiar connects to an overlord that has one procedure, and collects the notices.
func dialLiar(t *testing.T, handler http.Handler) (*client.Conn, *[]string) {
	t.Helper()
	f := newFake(t)
	f.front = func(http.Handler) http.Handler { return handler }
	conn, err := client.Dial(t.Context(), client.Endpoint{State: f.state(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })

	var notices []string
	conn.OnNotice(func(message string) { notices = append(notices, message) })
	return conn, &notices
}

func answerWith[Request, Response any](procedure string, m *Response) http.Handler {
	return connect.NewUnaryHandlerSimple(procedure,
		func(context.Context, *Request) (*Response, error) { return m, nil },
		connect.WithIdempotency(connect.IdempotencyNoSideEffects))
}

func TestInvalidRowIsLeftOutAndReported(t *testing.T) {
	sent := &apipb.MinionsResponse{Minions: []*apipb.Minion{{Name: hostileName}, {Name: "web2", Problem: "{{text}}"}}}
	conn, notices := dialLiar(t, answerWith[apipb.MinionsRequest](apipbconnect.FleetServiceMinionsProcedure, sent))

	resp, err := conn.Fleet.Minions(t.Context(), new(apipb.MinionsRequest))
	if err != nil {
		t.Fatal(err)
	}
	if got := resp.Minions; len(got) != 1 || got[0].Name != "web2" || got[0].Problem != "{{text}}" {
		t.Errorf("Minions = %v; want only web2, with its text", got)
	}
	if len(*notices) != 1 || !strings.Contains((*notices)[0], hostileName) {
		t.Errorf("the notices are %q; want one that has the name", *notices)
	}
}

func TestInvalidMessageFailsItsStream(t *testing.T) {
	conn, notices := dialLiar(t, connect.NewServerStreamHandlerSimple(apipbconnect.EventServiceEventsProcedure,
		func(_ context.Context, _ *apipb.EventsRequest, out *connect.ServerStream[apipb.EventsResponse]) error {
			err := out.Send(&apipb.EventsResponse{Events: []*apipb.Event{{Machine: hostileName}, {Machine: "web2"}}})
			if err != nil {
				return err
			}
			return out.Send(&apipb.EventsResponse{Unknown: hostileName})
		}))

	stream, err := conn.Events.Events(t.Context(), new(apipb.EventsRequest))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if !stream.Receive() || len(stream.Msg().Events) != 1 || len(*notices) != 1 {
		t.Fatalf("the first message is %v, %v with notices %q; want one event", stream.Msg(), stream.Err(), *notices)
	}

	if stream.Receive() || stream.Msg().Unknown != "" {
		t.Errorf("the second message is %v; want none", stream.Msg())
	}
	if err := stream.Err(); err == nil || client.IsBroken(err) || !strings.Contains(err.Error(), "cannot be read") {
		t.Errorf("the stream fails with %v; want an error that no retry follows", err)
	}
}

func TestRosterStatesRefuseAnInvalidName(t *testing.T) {
	sent := &apipb.RosterStatesResponse{States: []byte(`[{"machines":"` + hostileName + `"}]`)}
	conn, _ := dialLiar(t, answerWith[apipb.RosterEmpty](apipbconnect.RosterServiceRosterStatesProcedure, sent))

	if states, err := conn.RosterStates(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot be read") {
		t.Errorf("RosterStates = %v, %v; want an error about the name", states, err)
	}
}

func TestMethodWithAnInvalidNameIsLeftOut(t *testing.T) {
	const invalid = `{"name":"a.b$(id)"}`
	sent := &apipb.ModulesResponse{
		Modules: []byte(`[` + invalid + `,{"name":"site.check"}]`),
		Offered: []*apipb.OfferedMethod{{Schema: []byte(invalid)}},
	}
	conn, notices := dialLiar(t, answerWith[apipb.ModulesRequest](apipbconnect.FleetServiceModulesProcedure, sent))

	all, err := conn.Catalogue(t.Context(), "")
	if err != nil || len(all.Schemas) != 1 || all.Schemas[0].Name != "site.check" || len(all.Offered) != 0 {
		t.Errorf("Catalogue = %v, %v; want only site.check", all, err)
	}
	if len(*notices) != 1 || !strings.Contains((*notices)[0], "a.b$(id)") {
		t.Errorf("the notices are %q; want one that has the name", *notices)
	}
}
