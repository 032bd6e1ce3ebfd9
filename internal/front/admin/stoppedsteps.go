package admin

import (
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/target"
)

// runningTime limits the question for running steps, which must not hold up a stop.
const runningTime = 3 * time.Second

// listRunningSteps returns nothing if the overlord fails. The stop must go ahead in any case.
func listRunningSteps(
	ctx context.Context, conn *client.Conn, ask *apipb.ListRunningStepsRequest,
) []*apipb.RunningSteps {
	ctx, stop := context.WithTimeout(ctx, runningTime)
	defer stop()

	resp, err := conn.Cleanup.ListRunningSteps(ctx, ask)
	if err != nil {
		return nil
	}
	return resp.GetRunning()
}

// ListSkippedCleanup returns the lists whose cleanup a final stop leaves out. Call it just before that stop.
func ListSkippedCleanup(
	ctx context.Context, conn *client.Conn, ask *apipb.ListRunningStepsRequest,
) (skipped []document.StoppedSteps) {
	for _, r := range listRunningSteps(ctx, conn, ask) {
		if r.GetHasCleanup() {
			skipped = append(skipped, newStoppedSteps(r, document.CleanupSkipped))
		}
	}
	return skipped
}

// explainMaintained says what a maintenance does to running steps.
func explainMaintained(all []*apipb.RunningSteps) (out []document.StoppedSteps) {
	for _, r := range all {
		cleanup := document.CleanupNone
		if r.GetHasCleanup() {
			cleanup = document.CleanupRuns
		}
		out = append(out, newStoppedSteps(r, cleanup))
	}
	return out
}

func newStoppedSteps(r *apipb.RunningSteps, cleanup string) document.StoppedSteps {
	return document.StoppedSteps{Job: r.GetJob(), Schedule: r.GetSchedule(), Machines: r.GetMachines(), Cleanup: cleanup}
}

// DescribeStoppedSteps returns a row of two cells for each list.
func DescribeStoppedSteps(stopped []document.StoppedSteps) (rows [][]string) {
	for _, s := range stopped {
		what := "job " + s.Job
		if s.Schedule != "" {
			what = "the run of schedule " + s.Schedule
		}
		what += " on " + target.Readable(s.Machines)

		switch s.Cleanup {
		case document.CleanupNone:
			rows = append(rows, []string{"stopped", what + ": the current step finishes, and no further steps run"})
		case document.CleanupRuns:
			rows = append(rows, []string{"stopped", what + ": the current step finishes, and then only the cleanup " +
				"steps (always) run"})
		default:
			rows = append(rows, []string{"NO CLEANUP", what + ": no further steps run, not even the cleanup steps " +
				"(always)"})
		}
	}
	return rows
}
