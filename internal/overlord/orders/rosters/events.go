package rosters

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dominion/internal/machine/event"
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

func newEvent(name string, level event.Level, text string) store.Event {
	return store.Event{Name: name, Level: int(level), Text: truncate.Line(text, event.MaxText), Since: time.Now()}
}

// raiseAlarm opens a critical event for a day.
func (k *Keeper) raiseAlarm(ctx context.Context, name, text string) error {
	k.Log.Error("alarm of the roster", "what", text)
	return k.Events.RaiseOwn(ctx, []store.Event{newEvent(alarmEvent+name, event.Critical, text)}, time.Now())
}

// raiseFork raises its alarm at most once an hour.
func (k *Keeper) raiseFork(ctx context.Context, text string) {
	if now := time.Now().Unix(); now-k.requests.forkAt.Load() > 3600 && k.raiseAlarm(ctx, "fork", text) == nil {
		k.requests.forkAt.Store(now)
	}
}

// updateEventsLocked keeps one event open for each request that waits.
func (k *Keeper) updateEventsLocked(ctx context.Context) error {
	now := time.Now()
	if now.Sub(k.requests.eventsAt) < time.Hour {
		return nil
	}
	open, err := k.Storage.DB.OpenEventsOf(ctx, k.Config.Name)
	if err != nil {
		return err
	}
	var news []store.Event
	isOpen := make(map[string]bool)
	for _, e := range open {
		id, isRequest := strings.CutPrefix(e.Name, requestEvent)
		switch r := k.requests.all[id]; {
		case e.Machine != k.Config.Name:
		case isRequest && r == nil, strings.HasPrefix(e.Name, alarmEvent) && now.Sub(e.Time) > roster.MaxWait:
			news = append(news, newEvent(e.Name, event.OK, "it is more than a day old"))
		case isRequest && r.stored.State != roster.Waiting:
			news = append(news, newEvent(e.Name, event.OK, r.stored.Summary+": "+r.stored.Detail))
		default:
			isOpen[id] = true
		}
	}
	for id, r := range k.requests.all {
		if r.stored.State == roster.Waiting && !isOpen[id] {
			news = append(news, newEvent(requestEvent+id, event.Warning,
				fmt.Sprintf("%s asks for %s; %s; %s",
					r.evidence.Author, r.stored.Summary, r.stored.Detail, k.describeWayTo(id))))
		}
	}
	if err = k.Events.RaiseOwn(ctx, news, now); err == nil {
		k.requests.eventsAt = now
	}
	return err
}

// describeWayTo says how to see a request. The events of a sub-overlord are read at the top, which lacks its requests.
func (k *Keeper) describeWayTo(id string) string {
	see := "see: dominion approve " + id
	switch {
	case k.Parent == nil:
		return see
	case k.Config.Address == "":
		return fmt.Sprintf("it waits at the sub-overlord %s, so add --overlord with its address; %s", k.Config.Name, see)
	}
	return fmt.Sprintf("it waits at the sub-overlord %s; %s --overlord %s",
		k.Config.Name, see, shellword.Quote(k.Config.Address))
}
