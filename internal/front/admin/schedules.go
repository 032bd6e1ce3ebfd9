package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// PauseSchedule keeps the machines from starting runs of a schedule. reason may be empty.
func (a Actor) PauseSchedule(ctx context.Context, name, reason string) (Outcome, error) {
	s, err := a.Conn.PauseSchedule(ctx, name, reason)
	return describeWithdrawal("paused", s), err
}

// ResumeSchedule lets a paused schedule run again, and returns it.
func (a Actor) ResumeSchedule(ctx context.Context, name string) (client.Schedule, error) {
	s, err := a.Conn.ResumeSchedule(ctx, name)
	isUnderWay := func(r client.ScheduleRun) bool { return r.Job.IsZero() }
	if s.Spread > 0 && slices.ContainsFunc(s.Runs, isUnderWay) {
		mistake.Note(ctx, "machines that were still waiting for their --spread delay in the current run skip that run")
	}
	return s, err
}

// RemoveSchedule cancels the runs of a schedule, and deletes its steps. done is the outcome's first word.
func (a Actor) RemoveSchedule(ctx context.Context, name string) (Outcome, error) {
	s, err := a.Conn.StopSchedule(ctx, name)
	if err != nil {
		return Outcome{}, err
	}
	a.noteManualRuns(ctx, s.Name)
	return describeWithdrawal("removed", s), nil
}

// PreviewScheduleRemoval is RemoveSchedule without the change.
func (a Actor) PreviewScheduleRemoval(ctx context.Context, name string) (*apipb.Preview, error) {
	p, err := a.Conn.PreviewStopSchedule(ctx, name)
	if err == nil {
		a.noteManualRuns(ctx, name)
	}
	return p, err
}

func (a Actor) noteManualRuns(ctx context.Context, schedule string) {
	manual, _ := order.ListManualRuns(ctx, a.Conn, schedule) // The removal does not depend on it.
	for _, j := range manual {
		mistake.Note(ctx,
			"a run that was started by hand continues; to stop it too: dominion job cancel "+j.ID.String())
	}
}

// describeWithdrawal reports a removal or a pause.
func describeWithdrawal(done string, s client.Schedule) Outcome {
	lines := []string{done + " " + s.Name}
	if s.MayRun != "" {
		lines = append(lines, "MAY RUN on "+s.MayRun+" (could not be notified) until "+phrase.LocalStamp(s.LeaseEnd))
	}
	return Outcome{Lines: lines, Document: document.ScheduleOf(s), MayRun: s.MayRun != ""}
}

// NoteSchedulesOfGroup names the schedules that a changed or deleted group has left with other machines than it has.
func NoteSchedulesOfGroup(ctx context.Context, conn *client.Conn, group string) {
	noteOutdatedSchedules(ctx, conn, func(s client.Schedule) bool { return hasWord(s.TypedTarget, group) })
}

// hasWord reports whether a typed target or a condition mentions a group, or a field such as labels.rack.
func hasWord(text, word string) bool {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool {
		return strings.ContainsRune(` ,;&!:@"'()=<>|`, r)
	})
	return slices.Contains(words, strings.ToLower(word))
}

// notePossiblyOutdated is for a dry run. It names the schedules whose typed target has one of some groups or fields.
// Only the real change shows which machines they should gain or lose.
func notePossiblyOutdated(ctx context.Context, conn *client.Conn, words ...string) {
	list, _ := conn.Schedules(ctx) // The right to make the change needs no right to read schedules.
	for _, s := range list {
		isInUse := s.State != "stopped" && s.State != "ended"
		if isInUse && slices.ContainsFunc(words, func(word string) bool { return hasWord(s.TypedTarget, word) }) {
			mistake.Note(ctx, fmt.Sprintf("the schedule %s would pause on machines that leave its target; to add "+
				"those that join, afterwards run: dominion schedule sign %[1]s", s.Name))
		}
	}
}

// noteSchedulesOfMachines names the schedules that should gain or lose one of some machines.
func noteSchedulesOfMachines(ctx context.Context, conn *client.Conn, machines []string) {
	machines = nameset.Sort(slices.Clone(machines))
	noteOutdatedSchedules(ctx, conn, func(s client.Schedule) bool {
		differing, _ := target.Unfold(strings.Trim(s.Gains+","+s.Loses, ",")) // The client has validated both.
		return slices.ContainsFunc(differing, func(name string) bool { return nameset.Contains(machines, name) })
	})
}

func noteOutdatedSchedules(ctx context.Context, conn *client.Conn, isAffected func(client.Schedule) bool) {
	list, _ := conn.CompareSchedules(ctx) // The change is made, and dominion status has the same news.
	for _, s := range list {
		if text := describeOutdated(s); text != "" && isAffected(s) {
			mistake.Note(ctx, "the schedule "+s.Name+" "+text)
		}
	}
}

// describeOutdated completes a sentence about a schedule whose typed target has other machines now, or returns "".
func describeOutdated(s client.Schedule) string {
	if s.TargetProblem != "" {
		return "keeps its machines, but its target is no longer valid; see: dominion schedule show " + s.Name
	}
	if text := schedules.DescribeDifference(s.Gains, s.Loses); text != "" {
		return fmt.Sprintf("%s; to sign it for the machines that match now: dominion schedule sign %s", text, s.Name)
	}
	return ""
}
