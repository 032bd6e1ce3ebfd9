package readrights

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// With these lines ann sees the facts of web*, and only the names of app*.
const lines = `- {operators: admin, read: "*", targets: "*"}
- {operators: monitor, read: facts, targets: "*"}
- {operators: "ann,signer", read: facts, targets: "web*"}
- {operators: ann, methods: "test.*", targets: "app*"}
- {operators: signer, methods: cert.reject, targets: "*"}
`

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newGuard(t *testing.T) Guard {
	t.Parallel()
	co := coretest.Open(t)
	catalogue, err := methods.New(co)
	noError(t, err)
	g := Guard{access.New(co, catalogue)}
	setPolicy(t, g, lines)
	return g
}

func setPolicy(t *testing.T, g Guard, text string) {
	coretest.WriteFile(t, g.Access.Core, statedir.Policy, text)
	noError(t, g.Access.LoadPolicy())
}

func actAs(t *testing.T, g Guard, name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(t.Context(), caller.Caller{Identity: id, Rights: g.Access})
}

func TestRouteAnswersOnlyThoseWhoMayReadIt(t *testing.T) {
	g := newGuard(t)
	for path, want := range map[string]string{
		"/dominion.v1.FleetService/Status":      "admin monitor ann signer",
		"/dominion.v1.RosterService/ReadRoster": "admin monitor ann signer",
		"/dominion.v1.AuditService/List":        "admin",
		"/metrics":                              "admin monitor",
		"/dominion.v1.AdminService/Certs":       "admin monitor signer",
		"/dominion.v1.AdminService/Tokens":      "admin monitor",
		"/dominion.v1.AdminService/RejectCert":  "admin signer",
		"/dominion.v1.NewService/List":          "admin",
		"/dominion.v1.FleetService/StatusOfAll": "admin",
	} {
		var served []string
		for _, name := range []string{"admin", "monitor", "ann", "signer"} {
			w := httptest.NewRecorder()
			g.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = append(served, name) })).
				ServeHTTP(w, httptest.NewRequestWithContext(actAs(t, g, name), "POST", path, nil))
			if !strings.Contains(want, name) && !strings.Contains(w.Body.String(), name) {
				t.Errorf("%s gets no refusal for %s: %q", name, path, w.Body)
			}
		}
		if got := strings.Join(served, " "); got != want {
			t.Errorf("%s serves %q; want %q", path, got, want)
		}
	}
}

func TestNoDecisionHidesALaterOne(t *testing.T) {
	for _, d := range decisions {
		for route := range strings.FieldsSeq(d.routes) {
			ofAll, rights, decided := FindDecision(route)
			if !decided || ofAll != d.ofAll || strings.Join(rights, " ") != d.rights {
				t.Errorf("%s gets another decision than that of its row", route)
			}
		}
	}
}

func TestStreamEndsWhenItsCallerLosesTheRight(t *testing.T) {
	g := newGuard(t)
	const path = "/dominion.v1.NodeControlService/Boots"
	type message = apipb.Notice
	handler := connect.NewServerStreamHandlerSimple(path,
		func(_ context.Context, _ *message, s *connect.ServerStream[message]) error {
			if err := s.Send(&message{Text: "before"}); err != nil {
				return err
			}
			setPolicy(t, g, strings.Replace(lines, "monitor", "other", 1))
			return s.Send(&message{Text: "after"})
		}, connect.WithInterceptors(g))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(actAs(t, g, "monitor")))
	}))
	defer server.Close()

	stream, err := connect.NewClient[message, message](server.Client(), server.URL+path).
		CallServerStream(t.Context(), connect.NewRequest(new(message)))
	noError(t, err)
	defer stream.Close()
	var got string
	for stream.Receive() {
		got += stream.Msg().Text
	}
	if err := stream.Err(); got != "before" || err == nil || !strings.Contains(err.Error(), "read: facts") {
		t.Errorf("the caller gets %q, and then %v", got, err)
	}
}
