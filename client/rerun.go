package client

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/module"
	"dominion/rollout"
	"dominion/target"
)

// Rerun divides the machines on which a closed job did not succeed. All lists are sorted.
type Rerun struct {
	Job JobInfo
	// Names has the machines that get the call again: it did not run there, or failed.
	Names []string
	// Unknown has the machines that are left out, because the call may have run.
	Unknown []string
	// Ran has the machines that are left out, because the call succeeded, and only their health check failed or was
	// not made. Recheck makes it again.
	Ran []string
	// Unchecked has the successes of the last stage of a rollout that ended before it checked them. Recheck does that.
	Unchecked []string
	// Held has the machines of a job with --one-per that are left out, because the job may have left a partner down, and
	// the rerun would not repair that one first.
	Held []string
	// FailedAgain has the latest rerun of the job that has run on a machine without success.
	FailedAgain map[string]call.JobID

	hasUnchecked bool
}

// RerunOptions add machines to a Rerun.
type RerunOptions struct {
	IncludeUnknown bool // IncludeUnknown adds those of Rerun.Unknown.
	Repeat         bool // Repeat adds those of Rerun.Ran.
	// IsOtherWork says that the new order does not repeat the job's change, so that nothing can run twice. After a
	// restore, the machines are left out all the same.
	IsOtherWork bool
}

// Unanswered returns the machines of a closed job that a rerun takes, sorted. word is the job's id, or a unique prefix
// or suffix.
func (c *Conn) Unanswered(ctx context.Context, word string) ([]string, error) {
	r, err := c.PlanRerun(ctx, word, RerunOptions{})
	if err != nil {
		return nil, err
	}
	return r.Names, nil
}

// PlanRerun is Unanswered with the machines that it leaves out. A machine that a maintenance has kept out of the job
// counts as one on which the call did not run. If a rerun has reached a machine, its result counts.
func (c *Conn) PlanRerun(ctx context.Context, word string, opt RerunOptions) (*Rerun, error) {
	info, err := c.FindJob(ctx, word)
	if err != nil {
		return nil, err
	}
	if info.Open() {
		return nil, call.Errorf(call.Conflict, "job %s is still running; wait for it with: dominion job watch "+
			"%[1]s, or cancel it with: dominion job cancel %[1]s", info.ID)
	}
	results, err := c.readFinalResults(ctx, &info)
	if err != nil {
		return nil, err
	}
	if schema, err := c.Schema(ctx, info.Method); err == nil && schema.Effect == module.Read {
		opt.IsOtherWork = true
	}

	r := &Rerun{Job: info, FailedAgain: make(map[string]call.JobID)}
	if err := c.addReruns(ctx, r, results); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(results)) {
		res := results[name]
		isRestored := info.ClosedBeforeRestore || res.Cause == call.Restored
		mayHaveRun := isRestored || res.Ran() == call.RanUnknown && !opt.IsOtherWork
		switch {
		case res.Code == call.OK:
		case res.Ran() == call.RanWell && !opt.Repeat && !opt.IsOtherWork:
			r.Ran = append(r.Ran, name)
			r.hasUnchecked = r.hasUnchecked || res.Cause == call.Unchecked
		case mayHaveRun && !opt.IncludeUnknown:
			r.Unknown = append(r.Unknown, name)
		default:
			r.Names = append(r.Names, name)
		}
	}

	if info.Rollout != nil && !opt.IsOtherWork {
		r.holdPartners(results)
	}

	for _, g := range info.Checks {
		if g.Cause == call.Unchecked && len(r.Names) > 0 && !opt.IsOtherWork {
			r.Unchecked = append(r.Unchecked, g.Names...)
		}
	}
	return r, nil
}

// holdPartners moves machines from Names to Held. A rerun takes partners in the same order as the job.
func (r *Rerun) holdPartners(results map[string]call.Result) {
	stageOf := make(map[string]int)
	for k, stage := range r.Job.Rollout.Stages {
		names, _ := target.Unfold(stage.Names) // The overlord's answer is validated.
		for _, name := range names {
			stageOf[name] = k
		}
	}
	isRepeated := func(name string) bool { return nameset.Contains(r.Names, name) }
	hasRun := func(name string) bool { return results[name].Ran() != call.RanNot }

	for _, folded := range r.Job.Rollout.Partners {
		set, _ := target.Unfold(folded)
		hasUnknown := slices.ContainsFunc(set, func(name string) bool { return nameset.Contains(r.Unknown, name) })
		lastFailure := -1
		for _, name := range set {
			if isRepeated(name) && hasRun(name) {
				lastFailure = max(lastFailure, stageOf[name])
			}
		}
		for _, name := range set {
			if isRepeated(name) && !hasRun(name) && (hasUnknown || stageOf[name] < lastFailure) {
				r.Held = append(r.Held, name)
			}
		}
	}
	r.Held = nameset.Sort(r.Held)
	r.Names = nameset.Subtract(r.Names, r.Held)
}

// addReruns replaces the results of the machines that an earlier rerun has reached, or may still reach.
func (c *Conn) addReruns(ctx context.Context, r *Rerun, results map[string]call.Result) error {
	for _, id := range r.Job.Reruns {
		info, err := c.FindJob(ctx, id)
		if call.CodeOf(err) == call.NotFound { // It is hidden from this operator.
			continue
		}
		if err != nil {
			return err
		}
		later, err := c.readFinalResults(ctx, &info)
		if err != nil {
			return err
		}

		for name, res := range later {
			if earlier, isOfJob := results[name]; isOfJob && earlier.Code != call.OK && res.Ran() != call.RanNot {
				results[name] = res
				if res.Code != call.OK {
					r.FailedAgain[name] = info.ID
				}
			}
		}
	}
	return nil
}

// readFinalResults returns the result of each machine of a job, without outputs. A late result counts, and one that is
// still awaited is unknown.
func (c *Conn) readFinalResults(ctx context.Context, info *JobInfo) (map[string]call.Result, error) {
	job, err := c.Watch(ctx, info.ID, WatchOptions{Now: true})
	if err != nil {
		return nil, err
	}
	defer job.Close()

	results := make(map[string]call.Result)
	keep := func(res call.Result) {
		if res.Cause == call.NotKept {
			res = call.Result{Machine: res.Machine}
		}
		res.Output = nil
		results[res.Machine] = res
	}
	leftOut, err := expand(info.LeftOut)
	if err != nil {
		return nil, err
	}
	for _, name := range leftOut {
		keep(call.Result{Machine: name, Code: call.Stopped})
	}
	for _, name := range job.Names {
		keep(call.Result{Machine: name, Code: call.Unknown})
	}
	for res, err := range job.Results() {
		if err != nil {
			return nil, err
		}
		keep(res)
	}

	late, err := c.LateResults(ctx, info)
	for _, g := range slices.Concat(late, info.ListFailedChecks()) {
		for res := range g.Results() {
			keep(res)
		}
	}
	return results, err
}

// DescribeLeftOut names the machines of Unknown and Held. It may be empty.
func (r *Rerun) DescribeLeftOut() string {
	var parts []string
	if len(r.Unknown) > 0 {
		parts = append(parts, "left out "+phrase.FoldedNames(r.Unknown)+", where the job may have run; check those "+
			"machines, and add --include-unknown only if it is safe to run the job again")
	}
	if len(r.Held) > 0 {
		parts = append(parts, "left out "+phrase.FoldedNames(r.Held)+", because the job may have left a partner down; "+
			"rerun again when it has succeeded there, or give a new order")
	}
	return strings.Join(parts, "; ")
}

// Recheck makes the health check of the job again on the machines of Ran and Unchecked. It returns an error with the
// code Failed if more of them fail than the job tolerated, or than the rerun's own rules, next, do. A check that
// was not made waits for its time.
func (c *Conn) Recheck(ctx context.Context, r *Rerun, next rollout.Rules) error {
	machines := slices.Concat(r.Ran, r.Unchecked)
	if len(machines) == 0 || r.Job.Rollout == nil || next.NoHealthCheck {
		return nil
	}
	rules, err := rollout.Parse(r.Job.Rollout.Rules)
	if err != nil {
		return err
	}
	if !next.MaxFailures.None() {
		rules.MaxFailures = next.MaxFailures
	}
	if rules.OnePer != "" && len(r.Names) > 0 { // The rerun would not know that a partner is unhealthy.
		rules.MaxFailures = rollout.Share{}
	}

	names := phrase.FoldedNames(machines)
	if wait := min(time.Until(r.Job.Closed.Add(rules.HealthyFor)), rules.HealthyFor); r.hasUnchecked && wait > 0 {
		c.notify("the call has succeeded on %s; checking there in %s", names, phrase.Duration(wait.Round(time.Second)))
		if err := await.Sleep(ctx, wait); err != nil {
			return err
		}
	}
	failures, err := c.listUnhealthy(ctx, r.Job.ID, machines)
	switch {
	case err != nil:
		return err
	case len(failures) == 0:
		c.notify("the call has succeeded on %s before, and the health check passes now", names)
		return nil
	}

	const shown = 5
	text := strings.Join(failures[:min(len(failures), shown)], "; ")
	text = phrase.Plural(len(failures), "machine") + " failed the health check again (" + text + ")"
	if len(failures) <= rules.Tolerated(r.Job.Counts.Targeted) {
		c.notify("%s", text)
		return nil
	}
	advice := "--repeat to run the call there again"
	if len(r.Ran) == 0 {
		advice = "stages with --no-health-check"
	}
	return call.Errorf(call.Failed, "%s; nothing was sent; repair that, or add %s", text, advice)
}

func (c *Conn) listUnhealthy(ctx context.Context, job call.JobID, machines []string) (failures []string, _ error) {
	stream, err := c.History.Recheck(ctx, &apipb.RecheckRequest{Job: job.String(), Machines: target.Fold(machines)})
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // It is read to its end.

	for len(failures) <= len(machines) && stream.Receive() {
		failures = append(failures, stream.Msg().GetNames()+": "+stream.Msg().GetDetail())
	}
	return failures, stream.Err()
}
