package sessiontable

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

func expectRestart(f *Fleet, method, args, output string) {
	p := &job.Plan{Order: &call.Order{Method: method}}
	p.Args = []byte(args)
	f.ExpectRestart(p, job.Group{Names: []string{"nobody", "web"}, Output: []byte(output)})
}

func TestOnlyARealRebootExpectsARestart(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		method, args, output string
		want                 bool
	}{
		{"reboot.now", `{}`, `{}`, true},
		{"reboot.now", `{"if_wanted":true}`, `{"changed":true}`, true},
		{"reboot.now", `{"if_wanted":true}`, `{"changed":false}`, false},
		{"reboot.now", `{"dry_run":true}`, `{}`, false},
		{"reboot.now", `{"wait":true}`, `{}`, false},
		{"reboot.now", `[]`, `{}`, false},
		{"test.ping", `{}`, `{}`, false},
	} {
		f := fleetOf("web")
		if expectRestart(f, tt.method, tt.args, tt.output); stateOf(f, "web").Restart.IsZero() == tt.want {
			t.Errorf("%s %s gave %s: a restart is expected: %v", tt.method, tt.args, tt.output, !tt.want)
		}
	}
}

func TestRestartIsExpectedUntilItsTime(t *testing.T) {
	t.Parallel()
	f := fleetOf("web")
	expectRestart(f, "reboot.now", `{"delay":"1h"}`, `{}`)
	s := join(t, f, "web")
	if stateOf(f, "web").Restart.IsZero() {
		t.Error("a session before the restart ends the expectation")
	}
	if f.Join(s, time.Now().Add(2*time.Hour), never); !stateOf(f, "web").Restart.IsZero() {
		t.Error("a restart is still expected when the machine is back")
	}
}

func TestEndOfASessionIsExplained(t *testing.T) {
	t.Parallel()
	for want, err := range map[string]error{
		"no heartbeat for " + session.DeadAfter.String(): fmt.Errorf("read: %w", session.ErrDead),

		"agent stopped":       &session.Goaway{Code: call.Unavailable, Reason: "shutting down"},
		"agent left: renewed": &session.Goaway{Reason: "renewed"},
		"it was revoked":      call.Errorf(call.Revoked, "it was revoked"),
		"connection lost":     io.EOF,
	} {
		if got := EndReason(err); got != want {
			t.Errorf("EndReason(%v) = %q; want %q", err, got, want)
		}
	}
}

func TestAwayTextHasTheDateOfAnotherDay(t *testing.T) {
	t.Parallel()
	since := time.Date(2026, 3, 4, 22, 19, 0, 0, time.UTC)
	for after, want := range map[time.Duration]string{
		time.Hour: "away since 22:19 UTC (why)", 2 * time.Hour: "away since 2026-03-04 22:19 UTC (why)",
	} {
		if got := AwayText(since, since.Add(after), "why"); got != want {
			t.Errorf("after %s: %q; want %q", after, got, want)
		}
	}
}

func TestRestoreRecallsWhoLeftAndWhoIsCloned(t *testing.T) {
	t.Parallel()
	f := fleetOf("cut", "left", "unseen")
	seen := time.UnixMilli(1000)
	cut := f.Restore([]store.Minion{
		{Name: "cut", LastSeen: seen},
		{Name: "left", LastSeen: seen, Away: "agent stopped"},
		{Name: "unseen"},
		{Name: "removed", LastSeen: seen},
	}, 5000, []store.Event{
		{Machine: "left", Name: CloneEvent, Text: "two machines"}, {Machine: "cut", Name: "away", Text: "gone"},
	})
	if !slices.Equal(cut, []string{"cut"}) || f.CloneText("left") != "two machines" || f.CloneText("cut") != "" {
		t.Errorf("cut %q; clones %v", cut, f.clones)
	}
	var absent []string
	for name, m := range f.Absent {
		absent = append(absent, fmt.Sprint(name, " ", m.Since.UnixMilli(), " ", m.Reason))
	}
	slices.Sort(absent)
	want := []string{"cut 5000 not connected since the overlord started", "left 1000 agent stopped"}
	if !slices.Equal(absent, want) {
		t.Errorf("absent %q; want %q", absent, want)
	}
	calls := 0
	if f.Absent(func(string, *State) bool { calls++; return false }); calls != 1 {
		t.Errorf("Absent went on for %d machines after the caller had enough", calls-1)
	}
}

func TestStatusNamesTenMachinesThatAreAway(t *testing.T) {
	t.Parallel()
	f := fleetOf()
	for i := range 13 {
		f.Enrolled(fmt.Sprintf("m%02d", i+1))
	}
	join(t, f, "m01")
	var out apipb.StatusResponse
	if f.AddPresence(&out); out.Away != 12 || out.AwayNames != "m[02-11]" {
		t.Errorf("%d are away: %s; want 12: m[02-11]", out.Away, out.AwayNames)
	}
}

func TestOrderThatWaitsNamesWhoIsAway(t *testing.T) {
	t.Parallel()
	f := fleetOf("db", "mid", "other")
	join(t, f, "web")
	whom := job.Whom{Names: []string{"db", "deep", "web"}, Reach: &fleetpb.Branch{
		Name: "top", Machines: "db,web", Below: []*fleetpb.Branch{{Name: "mid", Machines: "deep"}},
	}}
	scope, err := job.NewScope(whom)
	must(t, err)
	p := &job.Plan{Request: job.Request{Whom: whom}, Scope: scope}
	if got := f.AwayOf(p); got != nil {
		t.Errorf("an order that does not wait: %q", got)
	}
	if p.Wait = true; !slices.Equal(f.AwayOf(p), []string{"db", "mid"}) {
		t.Errorf("away %q; want db and mid", f.AwayOf(p))
	}
}
