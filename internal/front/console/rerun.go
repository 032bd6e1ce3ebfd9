package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/schedules"
	"dominion/rollout"
	"dominion/target"
)

// fillInStages sets the fields for the flags of a job's stages. The text is the overlord's, so it must set no other
// field, such as an argument.
func fillInStages(flags string, form url.Values) {
	fields := []string{
		"canary", "batch", "max-failures", "pause", "order-by", "confirm", "ignore-unreachable", "no-turn",
		"healthy-for", "no-health-check", "one-per", "not-after",
	}
	key := ""
	for word := range strings.FieldsSeq(flags) {
		if flag, ok := strings.CutPrefix(word, "--"); ok {
			key, word = flag, "on"
		}
		if slices.Contains(fields, key) {
			form.Set(key, word)
		}
	}
	if limit, err := rollout.ParseNotAfter(form.Get("not-after")); err == nil && limit.Before(time.Now()) {
		form.Del("not-after")
	}
}

// refillForm returns the form that repeats a closed job, and notes for the operator. It targets the machines where
// the job did not succeed, or all if it has succeeded everywhere.
func (c *Console) refillForm(ctx context.Context, word string) (url.Values, notes, error) {
	info, err := c.conn.FindJob(ctx, word)
	if err != nil {
		return nil, nil, err
	}
	left, err := order.PlanRerun(ctx, c.conn, &info, client.Options{})
	if err != nil {
		return nil, nil, err
	}
	form := url.Values{
		"target": {target.Fold(left.Names)}, "method": {info.Method}, "comment": {info.Comment}, "rerun": {info.ID.String()},
		"timeout": {phrase.Duration(info.Timeout)}, "way": {map[bool]string{true: "map", false: "direct"}[info.Delegate]},
	}
	told := describeRemainder(left)
	if order.HasSucceeded(&info) {
		form.Set("target", info.Names)
	}
	if !hasForm(info.Method) {
		told.Tell("Only the command line can repeat that job. %s", c.suggestRerun(&info, form.Get("target")))
		return url.Values{"target": form["target"]}, told, nil
	}

	earlier := order.TermsOf(&info)
	if earlier.Private {
		form.Set("private", "on")
	}
	if info.Rollout != nil {
		fillInStages(info.Rollout.Rules, form)
	}
	sent, isKept := c.sent.recall(info.ID.String())
	isRedacted := info.Line == ""
	switch {
	case isKept && !isRedacted:
		sent.copyCall(form)
		sent.tellLacking(&told)
	case !earlier.IsComplete:
		told.Tell("That job does not record all its arguments, such as the user, or whether it was a dry run. "+
			"Fill them in as in the earlier order: %s", cmp.Or(info.Line, "(removed)"))
	case len(earlier.Arguments) > 0:
		told.Tell("The form cannot fill in the arguments of that job. Copy them from its order: %s", info.Line)
	}
	if earlier.DryRun {
		told.Tell("That job was a dry run. \"Dry run\" repeats it; \"Send the order\" makes the changes.")
	}
	running, err := order.MayStillRun(ctx, c.conn, &info)
	if len(running) > 0 {
		told.Tell("The first run may still be running on %s.", phrase.FoldedNames(running))
	}
	return form, told, err
}

// describeRemainder says which machines a rerun leaves out, and why.
func describeRemainder(left *client.Rerun) (told notes) {
	if len(left.Unknown) > 0 {
		told.Tell("The target excludes %s, where that job may have run. "+
			"Check there, and add a machine to the target only if the job may run again.", phrase.FoldedNames(left.Unknown))
	}
	if len(left.Held) > 0 {
		told.Tell("The target excludes %s, because that job may have left a partner down.", phrase.FoldedNames(left.Held))
	}
	if len(left.Ran) > 0 {
		told.Tell("The target excludes %s, where the call succeeded, but the health check failed or was not made. "+
			"Sending waits until that check is due, and fails unless it passes.", phrase.FoldedNames(left.Ran))
	}
	switch {
	case order.HasSucceeded(&left.Job):
		told.Tell("That job succeeded on every machine, so the target has all of them.")
	case len(left.Names)+len(told) == 0:
		told.Tell("That job has succeeded on the remaining machines meanwhile, so the target is empty.")
	}
	return told
}

// suggestRerun says how the command line repeats a job that has no form.
func (c *Console) suggestRerun(job *client.JobInfo, machines string) string {
	words := []string{"job", "rerun", job.ID.String(), "--steps", "FILE"}
	switch {
	case job.Method != client.MethodSteps:
		return "Give its command again, for " + cmp.Or(machines, "the machines that need it") + "."
	case schedules.IsRun(job.ID):
		name, _, _ := strings.Cut(strings.TrimPrefix(job.Comment, "schedule "), ":")
		words = []string{"schedule", "run", cmp.Or(name, "NAME"), cmp.Or(machines, "TARGET")}
	case order.HasSucceeded(job):
		words = []string{"steps", "FILE", machines}
	}
	return "Run: " + c.commandLine(words...)
}

// checkRerun refuses the form of a rerun if it lacks arguments of its job. The buttons decide about a dry run.
func (c *Console) checkRerun(ctx context.Context, d *draft, args []byte) error {
	if !d.Form.Has("rerun") || d.Form.Has("as-given") {
		return nil
	}
	info, err := c.conn.FindJob(ctx, d.Form.Get("rerun"))
	if err != nil {
		return err
	}
	if err := order.CheckRepeats(&info, d.Schema, args, true); err != nil {
		return fmt.Errorf("%w; fill that in, or tick \"Send only these arguments\"", err)
	}
	return nil
}

// continueJob makes an order the rerun of its form's job. It makes that job's health check again, on the machines that
// the order does not reach.
func (c *Console) continueJob(ctx context.Context, d *draft) error {
	if !d.Form.Has("rerun") || d.request.DryRun {
		return nil
	}
	left, err := c.conn.PlanRerun(ctx, d.Form.Get("rerun"), client.RerunOptions{})
	if err != nil || order.HasSucceeded(&left.Job) {
		return err
	}
	d.request.Options.Continues = left.Job.ID
	left.Ran = nameset.Subtract(left.Ran, d.machines)
	return c.conn.Recheck(ctx, left, d.request.Options.Rollout)
}
