package rosterapprovals

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/text/shellword"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/roster"
)

// The names of this part's events begin with these words. Each request and each alarm has its own event.
const (
	requestEvent = "request-"
	alarmEvent   = "roster-"
)

// expiredText closes the event of an old alarm, or of a request that is no longer kept.
const expiredText = "expired after one day"

// raiseAlarm opens a critical event for a day.
func (k *Keeper) raiseAlarm(ctx context.Context, name, text string) error {
	k.Log.Error("the roster raised an alarm", "what", text)
	now := time.Now()
	alarm := store.Event{
		Name: alarmEvent + name, Level: int(event.Critical), Text: truncate.Line(text, event.MaxText), Since: now,
	}
	return k.Events.RaiseOwn(ctx, []store.Event{alarm}, now)
}

// raiseFork raises its alarm at most once an hour.
func (k *Keeper) raiseFork(ctx context.Context, text string) {
	if now := time.Now().Unix(); now-k.requests.forkAt.Load() > 3600 && k.raiseAlarm(ctx, "fork", text) == nil {
		k.requests.forkAt.Store(now)
	}
}

// updateEventsLocked keeps one event open for each request that waits, and closes those of old alarms.
func (k *Keeper) updateEventsLocked(ctx context.Context) error {
	now := time.Now()
	if now.Sub(k.requests.eventsAt) < time.Hour {
		return nil
	}

	var problems []eventstore.Problem
	for id, r := range k.requests.all {
		p := eventstore.Problem{Name: requestEvent + id, Level: event.OK, Text: r.stored.Summary + ": " + r.stored.Detail}
		if r.stored.State == roster.Waiting {
			p.Level = event.Warning
			p.Text = fmt.Sprintf("%s asks for %s; %s; %s",
				r.evidence.Author, r.stored.Summary, r.stored.Detail, k.describeWayTo(id))
		}
		problems = append(problems, p)
	}
	requests := eventstore.Scope{Prefix: requestEvent, DescribeEnd: func(*eventstore.OpenProblem) string { return expiredText }}
	if err := k.Events.Sync(ctx, requests, problems, now); err != nil {
		return err
	}

	alarms := eventstore.Scope{Prefix: alarmEvent, DescribeEnd: func(open *eventstore.OpenProblem) string {
		if now.Sub(open.RaisedAt) > roster.MaxWait {
			return expiredText
		}
		return ""
	}}
	if err := k.Events.Sync(ctx, alarms, nil, now); err != nil {
		return err
	}
	k.requests.eventsAt = now
	return nil
}

// describeWayTo says how to see a request. The events of a sub-overlord are read at the top, which lacks its requests.
func (k *Keeper) describeWayTo(id string) string {
	see := "see: dominion approve " + id
	switch {
	case k.Parent == nil:
		return see
	case k.Config.Address == "":
		return fmt.Sprintf("the request is pending at the sub-overlord %s, so add --overlord with its address; %s",
			k.Config.Name, see)
	}
	return fmt.Sprintf("the request is pending at the sub-overlord %s; %s --overlord %s",
		k.Config.Name, see, shellword.Quote(k.Config.Address))
}
