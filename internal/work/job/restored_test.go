package job_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

func TestRestoredJobBelievesOnlyAJournalThatMustRemember(t *testing.T) {
	for _, tt := range []struct {
		name    string
		ago     time.Duration // The order expires after an hour.
		isKept  bool
		machine func(m *machine)
		want    call.Code
		inDoubt bool
	}{
		{name: "it has not had the call", ago: time.Minute, machine: func(*machine) {}, want: call.Cancelled},
		{name: "it gets the kept call", ago: time.Minute, isKept: true, machine: func(*machine) {}},
		{name: "it remembers its success", ago: 2 * time.Hour, machine: func(m *machine) { m.done = true }},
		{
			name: "it may have forgotten", ago: 2 * time.Hour, machine: func(*machine) {},
			want: call.Unknown, inDoubt: true,
		},
		{
			name: "it may have forgotten a kept call", ago: 2 * time.Hour, isKept: true, machine: func(*machine) {},
			want: call.Unknown, inDoubt: true,
		},
		{
			name: "it has a new journal", ago: time.Minute, machine: func(m *machine) { m.birth = time.Now() },
			want: call.Unknown, inDoubt: true,
		},
		{
			name: "it remembers only a cancellation", ago: time.Minute,
			machine: func(m *machine) { m.done, m.cancelled = true, true }, want: call.Unknown, inDoubt: true,
		},
		{
			name: "it is offline", ago: time.Minute, machine: func(m *machine) { m.away = true },
			want: call.SessionLost, inDoubt: true,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := resumed(t, tt.ago, func(r *job.Request) { r.Created = time.Now() }, "m")
				o.with("m", tt.machine)
				o.with("m", func(m *machine) { m.stubborn = !m.cancelled }) // A later cancellation changes no result.
				o.run.MarkRestored()
				o.run.Resume(!tt.isKept)
				o.carryOut(t, func() {})

				results := account(t, o.run, o.shelf)
				if got := results["m"]; got.Code != tt.want || (got.Cause == call.Restored) != tt.inDoubt {
					t.Errorf("it is %v: %s; want %v, in doubt: %v", got.Code, got.Detail, tt.want, tt.inDoubt)
				}
				if got := results["nobody"]; got.Code != call.UnknownName {
					t.Errorf("a name without a machine is %v: %s; want unknown name", got.Code, got.Detail)
				}
			})
		})
	}
}
