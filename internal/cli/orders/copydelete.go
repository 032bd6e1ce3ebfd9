package orders

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/modules/prune"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// confirmDeletion names the directory in which a copy deletes. On a terminal it shows how much would go, and asks.
// The answer holds only for the given machines.
func (c *copying) confirmDeletion(ctx context.Context, machines nameset.Set) error {
	if !c.in.Delete {
		return nil
	}
	if c.Request.DryRun {
		c.View.Tell("--delete would remove everything in %s that is not in %s", c.to, c.from)
		return nil
	}
	c.View.Tell("--delete removes everything in %s that is not in %s", c.to, c.from)
	if !c.asks {
		return nil
	}

	if err := c.previewDeletion(ctx); ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		c.View.Tell("cannot determine how much would be deleted: %s", call.DetailOf(err))
	}
	if err := c.View.App.AskYes(ctx, "Copy and delete?", "add --yes"); err != nil {
		return err
	}

	now, err := c.Sender.ResolveAhead(ctx, &c.Request) // The order is signed for this answer.
	if more := nameset.Of(now.Names...).Without(machines); more.Len() > 0 {
		return fmt.Errorf("the target has changed, and now also includes %s; nothing was changed",
			phrase.ReadableNames(more.List()))
	}
	return err
}

// previewDeletion orders a dry run, and shows what the machines would delete now.
func (c *copying) previewDeletion(ctx context.Context) error {
	in := c.in
	in.DryRun, in.MaxDelete = true, "" // The operator also wants to see a number that is over the limit.
	job, err := c.Sender.SendTrial(ctx, c.Request, in)
	if err != nil {
		return err
	}
	defer job.Close()

	machines := make(map[string][]string)
	for r, err := range job.Results() {
		if err != nil {
			return err
		}
		var report prune.Report
		text := fmt.Sprintf("unknown (%s); use --dry-run for details", r.Code)
		if r.Code == call.OK && json.Unmarshal(r.Output, &report) == nil {
			text = "would delete " + report.Summarize()
		}
		machines[text] = append(machines[text], r.Machine)
	}
	for _, text := range slices.Sorted(maps.Keys(machines)) {
		c.View.Tell("%s: %s", phrase.ReadableNames(machines[text]), text)
	}
	return nil
}

// spareUnsent keeps the machines from deleting what the source has, although it was not sent.
func (c *copying) spareUnsent() (err error) {
	if !c.in.Delete {
		return nil
	}
	if c.unread > 0 {
		c.View.Tell("nothing is deleted, because %s could not be read completely", c.from)
		c.in.Delete = false
		return nil
	}
	if c.in.Spare, err = c.sent.SparePatterns(); err != nil {
		return cli.Usagef("--delete: %s; nothing was changed", call.DetailOf(err))
	}
	return nil
}
