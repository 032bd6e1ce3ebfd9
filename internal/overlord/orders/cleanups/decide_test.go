package cleanups

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/store"
	"dominion/internal/work/steps"
)

// applyReports returns the events that some reports leave in a store.
func applyReports(reports ...report) (history []store.Event) {
	for _, r := range reports {
		for _, e := range r.decideEvents(history, time.Now()) {
			for i := range history {
				history[i].Open = history[i].Open && history[i].Name != e.Name
			}
			e.Open = e.Level > 0
			history = append(history, e)
		}
	}
	return history
}

// newReport returns the report of a drain and one further step, in a job of some hour.
func newReport(hour int64, code call.Code, step string, status steps.Status) report {
	last := steps.Outcome{Sum: step, Status: status, CleanupMissing: status != steps.OK && status != steps.Skipped}
	return report{
		machine: "web1", job: call.NewJobID(time.Unix(hour*3600, 0)), code: code, mayOpen: true, isLate: true,
		outcomes: []steps.Outcome{{Sum: "drain", Status: steps.OK}, last},
	}
}

func TestEventStaysOpenUntilItsStepSucceeds(t *testing.T) {
	missed, done := newReport(2, call.Revoked, "undrain", steps.NotRun), newReport(3, call.OK, "undrain", steps.OK)
	silent, other := newReport(1, call.SessionLost, "undrain", steps.Unknown), newReport(3, call.OK, "other", steps.OK)
	neverBegan := report{machine: "web1", job: silent.job, code: call.Expired}
	corrected, below := other, missed
	corrected.continues, below.mayOpen = missed.job.String(), false

	for name, tt := range map[string]struct {
		reports []report
		want    string
	}{
		"rerun":                  {[]report{missed, done}, "critical ok"},
		"result comes again":     {[]report{missed, missed, done, missed}, "critical ok"},
		"missed again":           {[]report{missed, newReport(3, call.Failed, "undrain", steps.Failed)}, "critical"},
		"another step":           {[]report{missed, other}, "critical"},
		"its condition is false": {[]report{missed, newReport(3, call.OK, "undrain", steps.Skipped)}, "critical"},
		"an older success":       {[]report{missed, newReport(1, call.OK, "undrain", steps.OK)}, "critical"},
		"corrected":              {[]report{missed, corrected}, "critical ok"},
		"never began":            {[]report{silent, silent, neverBegan}, "unknown ok"},
		"but another job did":    {[]report{silent, missed, neverBegan}, "unknown critical"},
		"a sub-overlord raises":  {[]report{below}, ""},
	} {
		var levels []string
		for _, e := range applyReports(tt.reports...) {
			levels = append(levels, event.Level(e.Level).String())
		}
		if got := strings.Join(levels, " "); got != tt.want {
			t.Errorf("%s: %q; want %q", name, got, tt.want)
		}
	}
}

func TestMachineCannotInventEventsWithoutEnd(t *testing.T) {
	var reports []report
	for i := range maxEvents + 10 {
		reports = append(reports, newReport(1, call.Failed, strconv.Itoa(i), steps.Failed))
	}
	if got := len(applyReports(reports...)); got != maxEvents {
		t.Errorf("%d events; want %d", got, maxEvents)
	}
}
