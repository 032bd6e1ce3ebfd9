package order

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/module"
	"dominion/rollout"
)

// checkRerunFilter reports an order that repeats the job of its --rerun without that job's other arguments or stages.
// Another command for the same machines, such as one that repairs the cause, only gets a note, and is marked as
// other work.
func (s *Sender) checkRerunFilter(ctx context.Context, r *Request, schema module.Schema, args []byte) error {
	if r.Options.Rerun == "" || schema.Effect == module.Read || !mistake.IsCollected(ctx) {
		return nil
	}
	job, err := s.Conn.FindJob(ctx, r.Options.Rerun)
	if err != nil {
		return err
	}

	isCommand := func(method string) bool { return strings.HasPrefix(method, "command.") }
	if job.Method != schema.Name && (!isCommand(job.Method) || !isCommand(schema.Name)) {
		r.Options.IsOtherWork = true
		return nil
	}
	earlier, tell := TermsOf(&job), mistake.Report
	isOtherWork := earlier.isOtherWork(readTerms(schema.Name, schema.Line(nil, args)))
	if job.Method != schema.Name || isOtherWork {
		tell = mistake.Note
	}
	r.Options.IsOtherWork = isOtherWork && schema.Name != client.MethodSteps

	if err := checkSpared(earlier, schema.Name, args); err != nil && !r.DryRun {
		return call.Errorf(call.Invalid, "job %s %v", job.ID, err)
	}
	e, lacksSome := errors.AsType[*MissingError](CheckRepeats(&job, schema, args, true))
	if lacksSome && len(e.Missing) > 0 {
		tell(ctx, fmt.Sprintf("%v, and --rerun only selects machines; "+
			"for the whole command, see: dominion job show %s", e, job.ID))
	}
	if r.DryRun || asksDryRun(args) {
		return nil
	}
	if job.Rollout != nil && !r.Options.Rollout.On() && job.Counts.Targeted-job.Counts.Answered > 1 {
		tell(ctx, fmt.Sprintf("job %s had stages, but this order goes to all its remaining machines at once; "+
			"specify the stages again, or confirm with --batch 100%%", job.ID))
	}
	tell(ctx, findEarlyStart(&job, *r)...)
	tell(ctx, findDroppedLimits(&job, r.Options.Rollout)...)
	if err := s.reportUndoneSteps(ctx, &job, schema, args); err != nil {
		return err
	}
	if earlier.DryRun {
		mistake.Note(ctx, fmt.Sprintf("job %s was a dry run, but this order is not", job.ID))
	}
	return nil
}

// checkSpared refuses a copy that deletes without the limit or a pattern that its job had, or may have had.
func checkSpared(earlier Terms, method string, args []byte) error {
	var given struct {
		Delete    bool     `json:"delete"`
		Spare     []string `json:"spare"`
		MaxDelete string   `json:"max_delete"`
	}
	if method != callargs.MethodPut || json.Unmarshal(args, &given) != nil || !given.Delete {
		return nil //nolint:nilerr // The order reports invalid arguments.
	}

	hadSome := slices.ContainsFunc(earlier.Arguments, func(a Argument) bool { return a.Name == "spare" })
	patterns := earlier.Find("spare").Values
	isLacking := func(pattern string) bool { return !slices.Contains(given.Spare, pattern) }
	switch {
	case given.MaxDelete == "" && earlier.Find("max_delete").Values != nil:
		return errors.New("had --max-delete; specify a limit again, or name the machines without --rerun")
	case patterns == nil && (hadSome || !earlier.IsComplete):
		return errors.New("does not show all its arguments, so its --exclude-files cannot be compared with yours; " +
			"name the machines without --rerun")
	case slices.ContainsFunc(patterns, isLacking):
		return errors.New("had --exclude-files, so this copy would delete files that the earlier copy excluded; " +
			"specify all its patterns again, or name the machines without --rerun")
	}
	return nil
}

// isOtherWork reports whether an argument begins with another word, as it does for another program or file. A later
// difference is taken for a correction.
func (t Terms) isOtherWork(given Terms) bool {
	firstWord := func(a Argument) string {
		word, _, _ := strings.Cut(strings.Join(a.Values, " "), " ")
		return word
	}
	return slices.ContainsFunc(given.Arguments, func(a Argument) bool {
		old := t.Find(a.Name)
		return a.Key == "" && a.Values != nil && old.Values != nil && firstWord(a) != firstWord(old)
	})
}

// findEarlyStart returns the likely mistake of repeating a job now whose own time has not come.
func findEarlyStart(job *client.JobInfo, r Request) []string {
	if r.DryRun || !r.Options.At.IsZero() || !job.Starts.After(time.Now()) {
		return nil
	}
	const text = "the job was scheduled for %s, but this order would run now; specify --at again"
	return []string{fmt.Sprintf(text, phrase.LocalStamp(job.Starts))}
}

// findDroppedLimits returns the likely mistakes of repeating a job without its limits for stages.
func findDroppedLimits(job *client.JobInfo, given rollout.Rules) (mistakes []string) {
	if job.Rollout == nil {
		return nil
	}
	const text = "job %s had %s %s, but this order does not; specify it again"
	rules, _ := rollout.Parse(job.Rollout.Rules) // Rules that cannot be read have no limit that could be named.
	if rules.OnePer != "" && given.OnePer == "" {
		mistakes = append(mistakes, fmt.Sprintf(text, job.ID, "--one-per", rules.OnePer))
	}
	if rules.NotAfter.After(time.Now()) && given.NotAfter.IsZero() {
		mistakes = append(mistakes, fmt.Sprintf(text, job.ID, "--not-after", phrase.LocalStamp(rules.NotAfter)))
	}
	return mistakes
}
