package labels

import (
	"context"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newService knows web1 and db1. The operator alice may only set the maintenance of web1.
func newService(t *testing.T) *Service {
	t.Helper()
	co := coretest.Open(t)
	co.Fleet.Load([]string{"db1", "web1"}, nil)
	catalogue, err := methods.New(co)
	must(t, err)

	ac := access.New(co, catalogue)
	rule := "- {operators: alice, methods: " + policy.Maintenance.Name + ", targets: web1}"
	coretest.WriteFile(t, co, statedir.Policy, rule)
	must(t, ac.LoadPolicy())

	return New(co, ac, targets.New(co, ac))
}

func as(t *testing.T, name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(t.Context(), caller.Caller{Identity: id, Local: name == "root"})
}

func TestLabelsChangeOnlyByAValidAndAllowedRequest(t *testing.T) {
	s := newService(t)
	for _, tt := range []struct {
		name, by, key string
		isDry         bool
		code          call.Code
		labelled      string
	}{
		{"without the right", "alice", "rack", false, call.Denied, ""},
		{"invalid key", "root", "a b", false, call.Invalid, ""},
		{"dry run", "root", "rack", true, call.OK, ""},
		{"change", "root", "rack", false, call.OK, "new1,web1"},
	} {
		changes := []*apipb.LabelChange{{Machines: "web1,new1", Set: map[string]string{tt.key: "r7"}}}
		request := &apipb.SetLabelsRequest{Changes: changes, DryRun: tt.isDry}
		r, err := s.SetLabels(as(t, tt.by), request)
		if call.CodeOf(err) != tt.code || err == nil && (r.Changed != "new1,web1" || r.Unknown != "new1") {
			t.Errorf("%s: %v, %v; want the code %v, or both changed and new1 unknown", tt.name, r, err, tt.code)
		}

		list, err := s.Labels(t.Context(), new(apipb.LabelsRequest))
		must(t, err)
		var labelled []string
		for _, l := range list.Labels {
			labelled = append(labelled, l.Machines)
		}
		if strings.Join(labelled, " ") != tt.labelled {
			t.Errorf("%s: %q have labels; want %q", tt.name, labelled, tt.labelled)
		}
	}
}
