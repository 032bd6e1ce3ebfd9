package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/work/schedules"
)

// These and a schedule's name give the names of events that only an operator closes.
const (
	repeatPrefix     = "repeated-"
	unexpectedPrefix = "unexpected-"
)

// intake is one report on its way into the store.
type intake struct {
	actor string
	isTop bool

	begun, results []schedules.Run
	strange        []schedules.Run              // strange fit no slot of the peer's machines.
	unexpected     []schedules.Run              // unexpected are the strange runs of a known schedule and machine.
	documents      map[string]*schedules.Opened // documents has the known schedules, by id.

	// The transaction sets the following fields.
	histories map[string]*history
	lastEvent int64
}

func (in *intake) write(ctx context.Context, tx *store.Tx) (err error) {
	in.histories, in.lastEvent = make(map[string]*history), 0
	for i, r := range slices.Concat(in.begun, in.results) {
		next := newAttempt(r)
		if i < len(in.begun) {
			next.Unfinished = r.Schedule
		}
		if err := in.addAttempt(ctx, tx, r, next); err != nil {
			return err
		}
	}
	for _, r := range in.unexpected {
		if err := in.recordUnexpected(ctx, tx, r); err != nil {
			return err
		}
	}
	for machine, h := range in.histories {
		err = cmp.Or(err, metaHistory.At(machine).Set(ctx, tx, *h))
	}

	first := slices.DeleteFunc(slices.Clone(in.results), func(r schedules.Run) bool { return r.Slot.Nanosecond() > 0 })
	return errors.Join(err, tx.AddRuns(ctx, first), auditStrange(tx, in.actor, in.strange))
}

func (in *intake) addAttempt(ctx context.Context, tx *store.Tx, r schedules.Run, next attempt) (err error) {
	if in.histories[r.Machine] == nil {
		if in.histories[r.Machine], err = readHistory(ctx, tx, r.Machine, r.Slot); err != nil {
			return err
		}
	}

	repeat := in.histories[r.Machine].add(in.documents[r.Schedule].Name, next)
	r.Slot = r.Slot.Truncate(time.Second)
	switch {
	case repeat == 0:
		return nil
	case in.isTop:
		return in.recordRepeat(ctx, tx, r)
	}

	r.Slot = r.Slot.Add(time.Duration(repeat) * time.Millisecond) // So it waits for the parent beside the first.
	r.DropOutput()
	return tx.AddRuns(ctx, []schedules.Run{r})
}

// recordRepeat quotes neither error nor output, since audit redact reaches neither the record nor the event.
func (in *intake) recordRepeat(ctx context.Context, tx *store.Tx, r schedules.Run) error {
	doc, slot := in.documents[r.Schedule], phrase.StampOf(&r.Slot)
	_, err := tx.Audit(&auditpb.Record{
		Actor: in.actor, Action: "schedule.repeated", Subject: "schedule/" + doc.Name,
		Detail: fmt.Sprintf("%s, run of %s, job %s: %s after %s", r.Machine, slot, doc.JobOf(r.Slot), r.Code,
			resultOf(r).Took),
	})
	if err != nil {
		return err
	}

	return in.raiseEvent(ctx, tx, r, repeatPrefix, "was repeated or resumed (%s), so the machine was reverted or "+
		"cloned; check the machine")
}

func (in *intake) recordUnexpected(ctx context.Context, tx *store.Tx, r schedules.Run) error {
	return in.raiseEvent(ctx, tx, r, unexpectedPrefix, "was not expected (%s); check the machine's clock, upgrade "+
		"its agent, and sign the schedule again")
}

// raiseEvent opens an event about a run. format completes a sentence, and gets the run's code.
func (in *intake) raiseEvent(ctx context.Context, tx *store.Tx, r schedules.Run, prefix, format string) (err error) {
	name := prefix + in.documents[r.Schedule].Name
	slot := phrase.StampOf(&r.Slot)
	now := time.Now()
	text := fmt.Sprintf("the run of %s %s, then run: dominion events close %s %s",
		slot, fmt.Sprintf(format, r.Code), r.Machine, name)
	in.lastEvent, err = tx.AddNewEvent(ctx, store.Event{
		Source: eventstore.OwnSource, Machine: r.Machine, Name: name, Level: int(event.Warning),
		Text: truncate.Line(text, event.MaxText), Value: slot, Time: now, Since: now, Received: now,
	})
	return err
}

func auditStrange(tx *store.Tx, actor string, runs []schedules.Run) error {
	if len(runs) == 0 {
		return nil
	}
	texts := []string{phrase.Plural(len(runs), "result") + " without a job"}
	for _, r := range runs {
		texts = append(texts, fmt.Sprintf("%s, %.12s of %s: %s", r.Machine, r.Schedule, phrase.StampOf(&r.Slot), r.Code))
	}
	detail := truncate.Marked(strings.Join(texts, "; "), 4000)
	_, err := tx.Audit(&auditpb.Record{Actor: actor, Action: "schedule.results", Detail: detail})
	return err
}
