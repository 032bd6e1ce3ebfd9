package scheduler

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/work/schedules"
)

const (
	keptSlots   = 3  // keptSlots is enough because a machine makes up only for its last slot.
	maxAttempts = 16 // maxAttempts limits the recorded runs of one slot on one machine.
)

// metaHistory has each machine's history. It is written with the results, so it is as durable as they are.
var metaHistory = meta.NewFamily[history]("schedule_slots/", meta.JSON, meta.Warn)

// history is what one machine has reported of its last slots.
type history struct {
	Machine  string               `json:"machine"`
	Attempts map[string][]attempt `json:"attempts"` // Attempts are by the name of the schedule, and sorted by slot.
}

// attempt has what tells two runs of one slot apart, even if their outputs are equal.
type attempt struct {
	Slot   int64  `json:"slot"`              // Slot is in Unix milliseconds.
	Repeat int64  `json:"repeat,omitempty"`  // Repeat is the number that a sub-overlord has given to a repeated run.
	Began  int64  `json:"began,omitempty"`   // Began is zero if it is unknown.
	TookUs uint64 `json:"took_us,omitempty"` // TookUs is zero unless the run has started and finished.

	Unfinished string `json:"unfinished,omitempty"` // Unfinished is the schedule's id until a start has its result.
}

func newAttempt(r schedules.Run) attempt {
	slot := r.Slot.Truncate(time.Second)
	return attempt{Slot: slot.UnixMilli(), Repeat: r.Slot.Sub(slot).Milliseconds(), Began: r.Began, TookUs: r.TookUs}
}

// isSameRun reports whether a result belongs to an earlier attempt at its slot.
func (a attempt) isSameRun(result attempt) bool {
	if a.Repeat != result.Repeat || a.Began != result.Began && a.Began != 0 && result.Began != 0 {
		return false
	}
	return a.TookUs == result.TookUs || a.TookUs == 0 && a.Began != 0
}

// add notes a start or a result. If that shows a new repetition of its slot, it returns its number, from 1.
func (h *history) add(name string, next attempt) (repeat int64) {
	list, earlier := h.Attempts[name], int64(0)
	for i, a := range list {
		if a.Slot != next.Slot {
			continue
		}
		if next.TookUs == 0 || a.isSameRun(next) {
			list[i].TookUs = cmp.Or(next.TookUs, a.TookUs)
			if next.Unfinished == "" {
				list[i].Unfinished = ""
			}
			return 0
		}
		earlier++
	}
	if earlier >= maxAttempts {
		return 0
	}

	list = append(list, next)
	slices.SortStableFunc(list, func(a, b attempt) int { return cmp.Compare(a.Slot, b.Slot) })
	slots := slices.CompactFunc(slices.Clone(list), func(a, b attempt) bool { return a.Slot == b.Slot })
	oldest, finished := slots[max(0, len(slots)-keptSlots)].Slot, findMarks(list).Finished
	h.Attempts[name] = slices.DeleteFunc(list, func(a attempt) bool { return a.Slot < oldest && a.Slot != finished })
	return max(earlier, next.Repeat)
}

func findMarks(attempts []attempt) (m schedules.Marks) {
	for _, a := range attempts {
		m.Slot = a.Slot
		if a.TookUs > 0 {
			m.Finished = a.Slot
		}
	}
	return m
}

// readHistory leaves out the slots that are far from the given one, which a machine is reporting.
func readHistory(ctx context.Context, tx *store.Tx, machine string, slot time.Time) (*history, error) {
	stored, _, err := metaHistory.At(machine).Get(ctx, tx)
	oldest := slot.Add(-keptFor).UnixMilli()
	newest := max(slot.UnixMilli(), time.Now().UnixMilli()) + call.Tolerance.Milliseconds()

	h := &history{Machine: machine, Attempts: make(map[string][]attempt)}
	for name, list := range stored.Attempts {
		list = slices.DeleteFunc(list, func(a attempt) bool { return a.Slot < oldest || a.Slot > newest })
		if len(list) > 0 {
			h.Attempts[name] = list
		}
	}
	return h, err
}

func (l *ledger) cacheHistory(h *history) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, attempts := range h.Attempts {
		l.reported.set(name, h.Machine, findMarks(attempts))
		l.trackUnfinishedLocked(problemKey{name, h.Machine}, attempts)
	}
}

func (l *ledger) findReported(name, machine string) schedules.Marks {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reported[name][machine]
}

// forgetSlots drops the reported marks that isVoid picks, and the histories of the machines that have none left.
// A machine in present keeps its history, since it may be reporting a new slot.
func (l *ledger) forgetSlots(
	ctx context.Context, present map[string]string, isVoid func(machine string, m schedules.Marks) bool,
) error {
	hasMarks := make(map[string]bool)
	l.mu.Lock()
	for _, machines := range l.reported {
		maps.DeleteFunc(machines, func(machine string, m schedules.Marks) bool {
			hasMarks[machine] = hasMarks[machine] || !isVoid(machine, m)
			return isVoid(machine, m)
		})
	}
	l.mu.Unlock()

	maps.DeleteFunc(hasMarks, func(machine string, has bool) bool { return has || present[machine] != "" })
	if len(hasMarks) == 0 {
		return nil
	}
	return l.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for machine := range hasMarks {
			err = errors.Join(err, metaHistory.At(machine).Delete(ctx, tx))
		}
		return err
	})
}
