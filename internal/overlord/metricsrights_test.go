package overlord

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dominion/internal/overlord/permissions/readrights"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

type fixedRights struct{ policy *policy.Policy }

func (r fixedRights) Policy() *policy.Policy { return r.policy }

func TestMetricsNameOnlyWhatTheCallerMayRead(t *testing.T) {
	t.Parallel()
	o := opened(t)
	running(t, o)
	o.Fleet.Enrolled("web1")
	lines, err := policy.Parse([]byte(`
- {operators: "facts,mixed", read: facts, targets: "*"}
- {operators: jobs, read: "facts,jobs", targets: "*"}
- {operators: "web,mixed", read: "*", targets: "web*"}
`))
	if err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		operator, query         string // Without an operator, the request is for metrics_listen.
		status                  int
		hasMachine, hasSchedule bool
	}{
		{"", "", http.StatusOK, false, false},
		{"", "?machines=true", http.StatusForbidden, false, false},
		{"web", "?machines=true", http.StatusForbidden, false, false},
		{"facts", "", http.StatusOK, false, false},
		{"facts", "?machines=true", http.StatusOK, true, false},
		{"facts", "?machines=web1", http.StatusBadRequest, false, false},
		{"mixed", "?machines=1", http.StatusOK, true, false},
		{"jobs", "?machines=false", http.StatusOK, false, true},
	} {
		ctx, handler := t.Context(), o.metricsHandler(false)
		if test.operator != "" {
			id := pki.Identity{Role: pki.Operator, Name: test.operator}
			ctx = caller.With(ctx, caller.Caller{Identity: id, Rights: fixedRights{lines}})
			handler = readrights.Guard{Access: o.access}.Handler(o.metricsHandler(true))
		}

		answer := httptest.NewRecorder()
		request := httptest.NewRequestWithContext(ctx, "GET", "/metrics"+test.query, nil)
		handler.ServeHTTP(answer, request)
		if answer.Code != test.status || strings.Contains(answer.Body.String(), "web1") != test.hasMachine {
			t.Errorf("%+v: %d %.2000s", test, answer.Code, answer.Body)
		}
		scrape, err := newScrape(request, test.operator != "")
		if err == nil && scrape.MayReadJobs != test.hasSchedule {
			t.Errorf("%+v: the scrape is %+v", test, scrape)
		}
	}
}
