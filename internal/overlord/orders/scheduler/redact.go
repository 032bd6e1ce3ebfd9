package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// RedactSchedule implements ScheduleControlServiceHandler. It covers every version of the name, since a secret usually
// outlasts an edit.
func (k *Keeper) RedactSchedule(
	ctx context.Context, r *apipb.RedactScheduleRequest,
) (*apipb.RedactScheduleResponse, error) {
	name := r.Name
	if err := schedules.CheckName(name); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	c, err := k.Access.Admit(ctx, policy.AuditRedact, "schedule/"+name)
	if err != nil {
		return nil, err
	}

	// The versions come first, so that no run slips in between.
	isKnown, left, err := k.redactVersions(ctx, name)
	if err != nil {
		return nil, err
	}
	runs, err := k.Storage.DB.RedactAll(ctx, c.Actor(), func(record *audit.Record, note audit.Note) bool {
		_, comment := note.Text()
		return schedules.FindName(record.Statement) == name ||
			strings.HasPrefix(record.Detail, steps.Method) && strings.HasPrefix(comment, schedules.DescribeManualRun(name))
	})
	if err != nil {
		return nil, err
	}
	if !isKnown && len(runs) == 0 {
		return nil, errNoSchedule(name)
	}

	sum := &apipb.RedactResponse{Line: true, NotReached: append(left,
		"the machines' own logs and journals",
		"other overlords that have had the schedule; run this command on each",
		"backups, old state that a restore has set aside, and exported copies of the audit log",
	)}
	for _, run := range runs {
		sum.Details += uint64(run.Details)
		sum.OutputBytes += uint64(run.OutputBytes)
		if run.Arguments {
			sum.Open = true
			sum.NotReached = append(sum.NotReached,
				fmt.Sprintf("further results of a running job; when it has finished: dominion audit redact %s",
					run.Job))
		}
	}
	if err := k.Storage.DB.Scrub(ctx); err != nil {
		sum.NotReached = append(sum.NotReached, err.Error())
	}
	return &apipb.RedactScheduleResponse{Runs: uint64(len(runs)), Removed: sum}, nil
}

// redactVersions hides the steps of a name, and those of its coming runs. It names the places that still have them.
func (k *Keeper) redactVersions(ctx context.Context, name string) (isKnown bool, left []string, _ error) {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return false, nil, err
	}
	defer k.writing.Release(1)

	p := k.readPlan()
	newest := p.findEntry(name)
	if newest == nil {
		return false, nil, nil
	}

	isInRun := func(e *entry) bool { return e.Name == name && (len(e.book.Load().Open) > 0 || e.Kept != nil) }
	if slices.ContainsFunc(p.entries, isInRun) {
		left = append(left, "the steps and results of a run in progress, until it becomes a job")
	}
	if newest.signed.Args != nil {
		left = append(left, "the signed steps, which machines still run and log; "+
			"set the schedule again with a new secret and --private")
	}
	return true, left, k.grant(ctx, func(d *draft) error {
		for _, e := range d.entries {
			if e.Name == name {
				e.redactLines()
			}
		}
		d.addRecord(caller.From(ctx).Actor(), "schedule.redact", newest, "")
		return nil
	})
}

// redactLines leaves only the methods. It does not change the slices of a copy of the entry.
func (e *entry) redactLines() {
	lines := make([]string, len(e.Lines))
	for i, line := range e.Lines {
		method, _, _ := strings.Cut(line, " ")
		lines[i] = method + " " + redactedText
	}
	e.Lines, e.Line, e.Comment = lines, steps.Method+" (private)", ""
	e.Redacted = true
}
