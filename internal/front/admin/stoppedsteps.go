package admin

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/internal/work/mistake/conditions"
	"dominion/target"
)

// runningTime limits the question for running steps, which must not hold up a stop.
const runningTime = 3 * time.Second

// listRunningSteps returns nothing if the overlord is too old or fails. The stop must go ahead in any case.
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
			skipped = append(skipped, newStoppedSteps(r, r.GetMachines(), document.CleanupSkipped))
		}
	}
	return skipped
}

// explainMaintained says what a maintenance does to running steps.
func explainMaintained(
	ctx context.Context, conn *client.Conn, all []*apipb.RunningSteps,
) (out []document.StoppedSteps) {
	for _, r := range all {
		if !r.GetHasCleanup() {
			out = append(out, newStoppedSteps(r, r.GetMachines(), document.CleanupNone))
			continue
		}

		machines, _ := target.Unfold(r.GetMachines()) // The connection has validated them.
		slices.Sort(machines)
		old := conditions.Checker{Fleet: conn.Fleet, Tree: conn.Tree}.ListWithoutCleanup(ctx, machines)
		if others := nameset.Subtract(machines, old); len(others) > 0 {
			out = append(out, newStoppedSteps(r, target.Fold(others), document.CleanupRuns))
		}
		if len(old) > 0 {
			out = append(out, newStoppedSteps(r, target.Fold(old), document.CleanupTooOld))
		}
	}
	return out
}

func newStoppedSteps(r *apipb.RunningSteps, machines, cleanup string) document.StoppedSteps {
	return document.StoppedSteps{Job: r.GetJob(), Schedule: r.GetSchedule(), Machines: machines, Cleanup: cleanup}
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
		case document.CleanupTooOld:
			what += ": the agent or its sub-overlord is too old to run the cleanup steps (always) now"
			rows = append(rows, []string{"NO CLEANUP", what})
		default:
			rows = append(rows, []string{"NO CLEANUP", what + ": no further steps run, not even the cleanup steps " +
				"(always)"})
		}
	}
	return rows
}
