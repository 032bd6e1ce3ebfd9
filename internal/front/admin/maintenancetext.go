package admin

import (
	"fmt"
	"slices"

	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// DescribeBegun reports a maintenance that was begun or planned, and the work that it has stopped.
func (c MaintenanceChange) DescribeBegun() Outcome {
	out := Outcome{Rows: DescribeStoppedSteps(c.Steps), Warnings: c.Notes, MayRun: len(c.Unreached) > 0}
	for _, p := range c.Periods.ListPeriods() {
		names := target.Readable(target.Fold(p.Machines))
		out.Lines = append(out.Lines, fmt.Sprintf("%s: in maintenance %s", names, p.Period))
	}

	for _, job := range c.Jobs {
		text := "waiting calls of job " + job
		if !slices.ContainsFunc(c.Steps, func(s document.StoppedSteps) bool { return s.Job == job }) {
			text += "; a call that is already running continues"
		}
		out.Rows = append(out.Rows, []string{"ended", text})
	}
	for _, u := range c.Unreached {
		out.Rows = append(out.Rows, []string{"MAY RUN", DescribeUnreached(u)})
	}
	return out
}

// DescribeEnded reports as ended only the machines that are free now. fold is as in Actor.
func (c MaintenanceChange) DescribeEnded(fold func([]string) string) Outcome {
	out := Outcome{Warnings: c.Notes}
	if len(c.Periods) == 0 {
		out.Lines = []string{"there was no maintenance to end"}
		if len(c.Notes) > 0 {
			out.Lines[0] += "; to cancel a planned one, use --cancel"
		}
		return out
	}

	if free := nameset.Of(c.Periods.ListMachines()...).Without(c.Staying); free.Len() > 0 {
		out.Lines = append(out.Lines, "ended the maintenance of "+fold(free.List()))
	}
	if c.Staying.Len() > 0 {
		out.Lines = append(out.Lines, "still in another maintenance: "+fold(c.Staying.List()))
	}
	return out
}

// DescribeCancelled reports the cancellation of a planned maintenance. fold is as in Actor.
func (c MaintenanceChange) DescribeCancelled(fold func([]string) string) Outcome {
	line := "there was no such planned maintenance; for one that has already started, use \"maintenance remove\""
	if len(c.Periods) > 0 {
		line = "cancelled the planned maintenance of " + fold(c.Periods.ListMachines())
	}
	return Outcome{Lines: []string{line}, Warnings: c.Notes}
}
