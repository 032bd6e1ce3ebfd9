package overlordtest_test

import (
	"context"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/lifecycle/maintenance"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

// newMaintenanceService knows web1 and db1. The operator alice may only set the maintenance of web1.
func newMaintenanceService(t *testing.T) *maintenance.Service {
	t.Helper()
	co := coretest.Open(t)
	co.Fleet.Load([]string{"db1", "web1"}, nil)
	catalogue, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}

	ac := access.New(co, catalogue)
	rule := "- {operators: alice, methods: " + policy.Maintenance.Name + ", targets: web1}"
	coretest.WriteFile(t, co, statedir.Policy, rule)
	if err := ac.LoadPolicy(); err != nil {
		t.Fatal(err)
	}

	tr := targets.New(co, ac)
	rt := routes.New(co, ac, tr)
	noSchedules := func(context.Context, []string) []*apipb.Unreached { return nil }
	jm := jobs.New(co, ac, catalogue, tr, rt, files.New(co, ac), cleanups.New(co, ac, eventstore.New(co, tr)))
	return maintenance.New(co, ac, jm, tr, noSchedules)
}

func asOperator(t *testing.T, name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(t.Context(), caller.Caller{Identity: id, Local: name == "root"})
}

func beginMaintenance(t *testing.T, s *maintenance.Service, by, machines string, lengthMs uint64) error {
	request := &apipb.BeginMaintenanceRequest{Machines: machines, LengthMs: lengthMs, Reason: "disk"}
	_, err := s.BeginMaintenance(asOperator(t, by), request)
	return err
}

func TestRefusedMaintenanceBeginsNowhere(t *testing.T) {
	s := newMaintenanceService(t)
	for _, tt := range []struct {
		by, machines string
		lengthMs     uint64
		want         call.Code
	}{
		{"alice", "web1,db1", 3_600_000, call.Denied},
		{"root", "web1,typo", 3_600_000, call.NoMatch},
		{"root", "web[", 3_600_000, call.Invalid},
		{"root", "web1", 1<<58 + 3_600_000, call.Invalid}, // In nanoseconds, this overflows to one hour.
	} {
		err := beginMaintenance(t, s, tt.by, tt.machines, tt.lengthMs)
		if call.CodeOf(err) != tt.want || s.Notices() != nil {
			t.Errorf("%+v: %v, and the notices %v; want none", tt, err, s.Notices())
		}
	}
}

func TestStatusShowsMaintenanceUntilItIsEnded(t *testing.T) {
	s := newMaintenanceService(t)
	if err := beginMaintenance(t, s, "alice", "web1", 3_600_000); err != nil {
		t.Fatal(err)
	}
	end := &apipb.EndMaintenanceRequest{Machines: "web1"}
	if _, err := s.EndMaintenance(asOperator(t, "bob"), end); call.CodeOf(err) != call.Denied {
		t.Errorf("ending it without the right: %v; want denied", err)
	}
	if n := s.Notices(); len(n) != 1 || !strings.HasPrefix(n[0].Text, "web1;") {
		t.Errorf("the notices are %v; want one about web1", n)
	}

	_, err := s.EndMaintenance(asOperator(t, "alice"), end)
	if err != nil || s.Notices() != nil {
		t.Errorf("after its end: %v, and the notices %v; want none", err, s.Notices())
	}
}
