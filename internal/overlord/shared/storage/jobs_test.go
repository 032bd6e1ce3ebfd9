package storage_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/work/job"
	"dominion/rollout"
)

func (s *site) planJob(ro *job.Rollout) *job.Plan {
	s.t.Helper()
	names, args, salt, now := []string{"web1", "web2"}, []byte("{}"), make([]byte, call.SaltSize), time.Now()
	tree, err := call.NewNames(names)
	must(s.t, err)
	now = now.Truncate(time.Millisecond)
	signed, err := call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args), IssuedAt: now,
		NotBefore: now, Expiry: now.Add(time.Hour), Count: tree.Len(), Root: tree.Root(),
	}, s.keys.Root.Key, s.keys.RootCert.Raw)
	must(s.t, err)
	p, err := job.NewPlan(job.Request{
		Spec: job.Spec{Signed: signed, Args: args, Salt: salt}, Whom: job.Whom{Names: names}, Rollout: ro,
	})
	must(s.t, err)
	return p
}

func (s *site) beginJob(ro *job.Rollout, unsent ...string) call.JobID {
	s.t.Helper()
	p := s.planJob(ro)
	s.sweep(func() error { return s.BeginJob(s.t.Context(), p, &auditpb.Record{Action: "order"}, nil, unsent) })
	return p.ID
}

func TestRolloutIsReadAsItWasSteered(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	rules, err := rollout.Parse("--batch 1")
	must(t, err)
	want := &job.Rollout{
		Rules: rules, Stages: []rollout.Stage{{Key: "rack1", Names: []string{"web1"}}, {Names: []string{"web2"}}},
	}
	id := s.beginJob(want)
	s.sweep(func() error { return s.SteerRollout(ctx, operator("alice"), "job.steer", id, "alice", 2) })
	want.State = rollout.State{Confirmed: 2, PausedBy: "alice"}
	var got *job.Rollout
	s.sweep(func() (err error) {
		got, err = s.Rollout(ctx, id)
		return err
	})
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("Rollout (-want +got):\n%s", d)
	}
	if r := s.audited("job.steer"); len(r) != 1 || r[0].Detail != "stage 2" {
		t.Errorf("records %v; want one about stage 2", r)
	}
	if got, err := s.Rollout(ctx, s.beginJob(nil)); got != nil || err != nil {
		t.Errorf("Rollout of a job without stages = %v, %v", got, err)
	}
}

// Otherwise a resumed job would go to the wrong machines, or to all at once.
func TestDamagedRolloutIsAnError(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, row := range []store.Rollout{
		{Rules: "--nonsense 1", Stages: "\tweb1"}, {Rules: "--batch 1", Stages: "\tweb[1-"},
	} {
		row.Job = s.beginJob(nil)
		s.update(func(tx storage.EnrolTx) error { return tx.Tx.AddRollout(tx.Ctx, row) })
		if got, err := s.Rollout(t.Context(), row.Job); err == nil {
			t.Errorf("Rollout of %+v = %+v; want an error", row, got)
		}
	}
}

func TestJobCanBeCancelledUntilItsLastResult(t *testing.T) {
	t.Parallel()
	s, ctx, alice := newSite(t), t.Context(), operator("alice")
	id := s.beginJob(nil, "web2")
	if unsent, err := s.DB.Unsent(ctx, id); unsent != "web2" {
		t.Errorf("unsent %q, %v; want web2", unsent, err)
	}
	s.sweep(func() error { return s.KeepResults(ctx, id, []job.Group{{Folded: "web1", Count: 1}}, nil) })
	s.sweep(func() error { return s.CancelJob(ctx, alice, id) })
	last := []job.Group{{Number: 1, Folded: "web2", Count: 1}}
	s.sweep(func() error { return s.KeepResults(ctx, id, last, &job.End{Reason: "done"}) })
	if j, err := s.DB.Job(ctx, id); err != nil || j.Cancelled.IsZero() || j.Reason != "done" {
		t.Errorf("the job was cancelled at %v and closed as %q, %v", j.Cancelled, j.Reason, err)
	}
	if err := s.CancelJob(ctx, alice, id); call.CodeOf(err) != call.NotFound {
		t.Errorf("CancelJob of a closed job = %v; want not found", err)
	}
	s.sweep(func() error { return s.CancelClosedJob(ctx, alice, id) })
	if n := len(s.audited("job.cancel")); n != 2 {
		t.Errorf("%d cancellations are on the audit log; want 2", n)
	}
}
