package presence

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/work/job"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

func TestAwayEventsJoinWhoLeftTogether(t *testing.T) {
	began := time.Date(2027, 1, 5, 4, 19, 0, 0, time.UTC)
	for passed, want := range map[time.Duration]string{
		299 * time.Second: "",
		301 * time.Second: "", // web2 may still come back
		320 * time.Second: "2 machines are away since 04:19 UTC (agent stopped): web[1,2]",
		24 * time.Hour:    "2 machines are away since 2027-01-05 04:19 UTC (agent stopped): web[1,2]",
	} {
		var all []absence
		for name, later := range map[string]time.Duration{"web1": 0, "web2": 14 * time.Second, "db1": 3 * time.Minute} {
			all = append(all, absence{name, "agent stopped", began.Add(later), passed - later})
		}
		got := ""
		for _, e := range awayEvents(all, began.Add(passed), 5*time.Minute) {
			got += e.Text
		}
		if got != want {
			t.Errorf("after %s: %q; want %q", passed, got, want)
		}
	}
}

func TestPlannedRestartIsNoAbsence(t *testing.T) {
	p, now := New(coretest.Open(t), nil, nil, new(jobs.Manager)), time.Now()
	p.Fleet.Load([]string{"planned", "dry", "died-before", "unwanted"}, nil)
	for name, args := range map[string]string{"planned": `{}`, "dry": `{"dry_run":true}`, "died-before": `{"delay":"2h"}`, "unwanted": `{"if_wanted":true}`} {
		p.Fleet.Restore([]store.Minion{{Name: name, LastSeen: now, Away: "agent stopped"}}, 0, nil)
		req := job.Request{Spec: job.Spec{Args: []byte(args)}}
		p.Fleet.ExpectRestart(&job.Plan{Request: req, Order: &call.Order{Method: "reboot.now"}},
			job.Group{Names: []string{name}, Output: fmt.Appendf(nil, `{"changed":%t}`, name != "unwanted")})
	}
	if got := p.withoutEvent(nil, now.Add(10*time.Minute)); len(got) != 3 || got[0].name == "planned" || got[1].name == "planned" || got[2].name == "planned" {
		t.Errorf("away after 10 minutes: %v", got)
	}
	if got := p.withoutEvent(nil, now.Add(time.Hour)); len(got) != 4 {
		t.Errorf("away after an hour: %v", got)
	}
	period := maintenance.Period{Until: now.Add(2 * time.Hour)}
	if _, err := p.Storage.BeginMaintenance(t.Context(), "operator/alice", []string{"dry"}, period); err != nil {
		t.Fatal(err)
	}
	if in, after := p.withoutEvent(nil, now.Add(time.Hour)), p.withoutEvent(nil, period.Until); len(in)+1 != len(after) {
		t.Errorf("away during a maintenance: %v; at its end: %v", in, after)
	}
}

func TestSessionThatEndsDuringALookIsNoAbsenceYet(t *testing.T) {
	p, looked := New(coretest.Open(t), nil, nil, new(jobs.Manager)), time.Now().Add(-4*time.Second)
	p.began = looked.Add(-time.Hour)
	p.Fleet.Load([]string{"just-left", "wrong-clock"}, nil)
	p.Fleet.Restore([]store.Minion{
		{Name: "just-left", LastSeen: looked.Add(3 * time.Second), Away: "no heartbeat"},
		{Name: "wrong-clock", LastSeen: looked.Add(24 * time.Hour), Away: "agent stopped"},
	}, 0, nil)

	got := awayEvents(p.withoutEvent(nil, looked), looked, 5*time.Minute)
	if len(got) != 1 || got[0].Machine != "wrong-clock" || got[0].Machines != "" {
		t.Errorf("events: %+v; want one, only about wrong-clock", got)
	}
}

func TestAwayEventsOfManyNames(t *testing.T) {
	all, named := make([]absence, 5000), 0
	for i := range all {
		all[i] = absence{name: fmt.Sprintf("h%x", sha256.Sum256(fmt.Append(nil, i)))[:20], since: time.Now()}
	}
	for _, e := range awayEventsOf(all, time.Now()) {
		names, err := target.Unfold(e.Machines)
		up := event.Event{Name: e.Name, Level: event.Level(e.Level), Text: e.Text, Time: e.Since, Since: e.Since, Machine: e.Machine, Machines: e.Machines}
		if err != nil || up.Check() != nil {
			t.Fatalf("a parent would refuse the event: %v, %v", err, up.Check())
		}
		named += len(names)
	}
	if named != len(all) {
		t.Errorf("the events name %d of %d machines", named, len(all))
	}
}
