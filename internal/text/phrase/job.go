package phrase

import (
	"fmt"
	"strings"

	"dominion/call"
	"dominion/rollout"
)

// Stage returns "stage 1 of 3 is over; the next has 2 machines and begins at 12:00:30", for example.
// until is now.Until in the reader's time zone.
func Stage(now *rollout.Progress, until string) string {
	over := fmt.Sprintf("stage %d of %d is over", now.Stage, now.Stages)
	if now.Stage == 0 {
		over = "no stage has begun"
	}
	if now.Failures > 0 {
		over += ", " + failuresText(now)
	}
	next := "; the next has " + Plural(now.Coming, "machine")
	switch now.Step {
	case rollout.Begin:
		if now.WaitsFor != "" {
			next += " and waits for " + now.WaitsFor
		}
		return over + next
	case rollout.Await:
		if !now.Until.IsZero() {
			return fmt.Sprintf("stage %d of %d has run; its health is checked at %s", now.Stage, now.Stages, until)
		}
		return fmt.Sprintf("stage %d of %d", now.Stage, now.Stages)
	case rollout.Rest:
		return over + next + " and begins at " + until
	case rollout.Ask:
		return over + next + " and waits for confirmation"
	case rollout.Paused:
		return over + next + " and is paused by " + now.PausedBy
	case rollout.Stopped:
		return fmt.Sprintf("stopped in stage %d of %d: %s", now.Stage, now.Stages, failuresText(now))
	case rollout.Done:
		return fmt.Sprintf("all %d stages are over", now.Stages)
	}
	return over
}

func failuresText(now *rollout.Progress) string {
	return fmt.Sprintf("%d failed, %d tolerated", now.Failures, now.Tolerated)
}

// Counts returns the counts as text, in the words of JSON.
func Counts(c call.Counts) string {
	return fmt.Sprintf("%d targeted: %d answered, %d failed, %d unreachable, %d skipped",
		c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped)
}

// Counts returns the counts as text.
func (w Wording) Counts(c call.Counts) string {
	states := strings.NewReplacer("answered", w.State("answered"), "unreachable", w.State("unreachable"))
	return states.Replace(Counts(c))
}
