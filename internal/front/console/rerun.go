package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/rollout"
	"dominion/target"
)

// maxSentOrders limits the forms that the console remembers.
const maxSentOrders = 100

// sentOrders remembers the arguments of this console's orders, for a rerun. The overlord keeps none.
type sentOrders struct {
	mu     sync.Mutex
	orders []sentOrder
}

type sentOrder struct {
	job    call.JobID
	method string
	fields []formField
}

func (s *sentOrders) remember(job call.JobID, method string, fields []formField) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = append(s.orders[max(0, len(s.orders)+1-maxSentOrders):], sentOrder{job, method, fields})
}

// fillIn sets the method and the arguments of a job in a form, and returns the names of the secret arguments, which it
// lacks. With the method of the overlord's record, the same arguments could mean something else.
func (s *sentOrders) fillIn(job call.JobID, form url.Values) (lacking []string, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.IndexFunc(s.orders, func(o sentOrder) bool { return o.job == job })
	if at < 0 {
		return nil, false
	}
	form.Set("method", s.orders[at].method)
	for _, f := range s.orders[at].fields {
		if form.Set(f.Key, f.Value); f.Given && f.Secret {
			lacking = append(lacking, f.Name)
		}
	}
	return lacking, true
}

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

// refillForm returns the form that repeats a closed job where it did not succeed, and notes for the operator.
func (c *Console) refillForm(ctx context.Context, word string) (url.Values, notes, error) {
	info, err := c.conn.FindJob(ctx, word)
	if err != nil {
		return nil, nil, err
	}
	left, err := order.PlanRerun(ctx, c.conn, &info, client.Options{})
	if err != nil {
		return nil, nil, err
	}
	names, leftOut := left.Names, left.Unknown
	form := url.Values{
		"target": {target.Fold(names)}, "method": {info.Method}, "comment": {info.Comment}, "rerun": {info.ID.String()},
		"timeout": {phrase.Duration(info.Timeout)}, "way": {map[bool]string{true: "map", false: "direct"}[info.Delegate]},
	}
	earlier := order.TermsOf(&info)
	if earlier.Private {
		form.Set("private", "on")
	}
	if info.Rollout != nil {
		fillInStages(info.Rollout.Rules, form)
	}
	var told notes
	lacking, known := []string(nil), false
	if info.Line != "" { // A redaction has removed it otherwise.
		lacking, known = c.sent.fillIn(info.ID, form)
	}
	if len(leftOut) > 0 {
		told.Tell("The target excludes %s, where that job may have run. "+
			"Check there, and add a machine to the target only if the job may run again.", phrase.FoldedNames(leftOut))
	}
	if len(left.Ran) > 0 {
		told.Tell("The target excludes %s, where the call succeeded, but the health check did not. The order is sent "+
			"only if that check passes now, or if you add them to the target.", phrase.FoldedNames(left.Ran))
	}
	switch {
	case len(names)+len(leftOut)+len(left.Ran) == 0:
		told.Tell("That job succeeded on every machine.")
	case len(lacking) > 0:
		told.Tell("The console does not store secrets. Fill in again: %s.", strings.Join(lacking, ", "))
	case !known && !earlier.IsComplete:
		told.Tell("That job does not record all its arguments, such as the user, or whether it was a dry run. "+
			"Fill them in as in the earlier order: %s", cmp.Or(info.Line, "(removed)"))
	case !known && len(earlier.Arguments) > 0:
		told.Tell("A job does not store its arguments. Fill them in as in the earlier order: %s", info.Line)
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
	if err != nil {
		return err
	}
	d.request.Options.Continues = left.Job.ID
	left.Ran = nameset.Subtract(left.Ran, d.machines)
	return c.conn.Recheck(ctx, left, d.request.Options.Rollout)
}
