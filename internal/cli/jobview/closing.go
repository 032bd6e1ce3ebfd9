package jobview

import (
	"context"
	"time"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
)

// ShowClosing shows the counts of a cancelled job until it is closed. starts is the time of a timed order.
func (v *View) ShowClosing(ctx context.Context, job *client.Job, starts time.Time) error {
	_, err := order.Follow(job, func(e client.Event) error {
		if _, ok := e.(*client.Group); ok {
			v.Bar.Show(job.Counts(), "")
			return nil
		}
		return v.event(job, e)
	})
	if err != nil {
		return v.explainBreak(ctx, job, err)
	}
	v.Bar.Clear()
	if v.App.Output != cli.OutText {
		return nil
	}
	if time.Now().Before(starts) && job.Counts().Unreachable > 0 {
		const text = "an offline machine that has already received the order will still start it, unless it " +
			"reconnects before %s"
		v.Tell(text, phrase.LocalStamp(starts))
	}
	return v.App.Text("closed; %s\n", v.App.Wording().Counts(job.Counts()))
}
