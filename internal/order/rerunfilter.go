package order

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/internal/mistake"
	"dominion/module"
)

// checkRerunFilter reports an order that repeats the job of its --rerun without that job's other arguments or stages.
// Another command for the same machines, such as one that looks for the cause, is no mistake.
func (s *Sender) checkRerunFilter(ctx context.Context, r Request, schema module.Schema, args []byte) error {
	if r.Options.Rerun == "" || schema.Effect == module.Read || !mistake.IsCollected(ctx) {
		return nil
	}
	job, err := s.Conn.FindJob(ctx, r.Options.Rerun)
	if err != nil {
		return err
	}

	earlier, given := TermsOf(&job), readTerms(schema.Name, schema.Line(nil, args))
	differs := func(a Argument) bool {
		old := earlier.Find(a.Name)
		return a.Key == "" && a.Values != nil && old.Values != nil && !slices.Equal(a.Values, old.Values)
	}
	if job.Method != schema.Name || slices.ContainsFunc(given.Arguments, differs) {
		return nil
	}

	if e, ok := errors.AsType[*MissingError](CheckRepeats(&job, schema, args, true)); ok && len(e.Missing) > 0 {
		mistake.Report(ctx, fmt.Sprintf("%v, and --rerun only selects machines; "+
			"for the whole command, see: dominion job show %s", e, job.ID))
	}
	if r.DryRun || asksDryRun(args) {
		return nil
	}
	if job.Rollout != nil && !r.Options.Rollout.On() && job.Counts.Targeted-job.Counts.Answered > 1 {
		mistake.Report(ctx, fmt.Sprintf("job %s had stages, and this goes to all its remaining machines at once; "+
			"give the stages again, or else --batch 100%%", job.ID))
	}
	if earlier.DryRun {
		mistake.Note(ctx, fmt.Sprintf("job %s was a dry run, and this is none", job.ID))
	}
	return nil
}
