package cleanups

import (
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/target"
)

// gatherTime is how long the summary waits after an event, for the results of the same stop on further machines.
const gatherTime = 3 * time.Second

// summary is the last result of SumUp, whose caller owns it.
type summary struct {
	notices   []*apipb.Notice
	machines  string    // machines has the folded names of all that have an open event.
	nextEvent int64     // nextEvent is the first event that notices does not reflect.
	dueAt     time.Time // dueAt is zero unless a newer event is known.
}

// SumUp returns one problem that names all machines with missing cleanup, if there are several. Their own events do not
// show that a whole pool is drained. Only one goroutine may call it.
func (k *Keeper) SumUp(ctx context.Context) []*apipb.Notice {
	defer k.recordMachines(ctx)
	s := &k.summary
	_, next := k.events.ParentFeed().Feed()
	if k.Parent != nil || next == s.nextEvent { // The top overlord reports for the whole tree.
		return s.notices
	}
	if s.dueAt.IsZero() {
		s.dueAt = time.Now().Add(gatherTime)
	}
	if s.nextEvent > 0 && time.Now().Before(s.dueAt) {
		return s.notices
	}

	open, err := k.Storage.DB.OpenEventsNamed(ctx, eventPrefix)
	if err != nil { // The next call tries again, and status reports the store's problem.
		return s.notices
	}
	machines := listMachines(open)
	*s = summary{nextEvent: next, machines: target.Fold(machines)}
	if len(machines) > 1 {
		s.notices = describeMachines(machines)
	}
	return s.notices
}

func describeMachines(machines []string) []*apipb.Notice {
	text := "cleanup steps (always) have not completed on " + foldShort(machines) + "; see: dominion events --open"
	return []*apipb.Notice{{Subject: "cleanup", Level: apipb.NoticeWarning, Text: text}}
}
