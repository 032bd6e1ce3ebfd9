package console

import (
	"context"

	"dominion/internal/front/document"
)

func (c *Console) showSchedules(ctx context.Context, _ *request) (view, error) {
	list, err := c.conn.Schedules(ctx)
	rows := make([]document.Schedule, len(list))
	for i, s := range list {
		rows[i] = document.ScheduleOf(s)
	}
	return view{template: "schedules", title: "Schedules", section: "schedules", data: rows, every: slowPages}, err
}

func (c *Console) showSchedule(ctx context.Context, r *request) (view, error) {
	s, err := c.conn.Schedule(ctx, r.PathValue("name"))
	return view{
		template: "schedule", title: s.Name, section: "schedules", data: document.ScheduleOf(s), every: pulseEvery,
	}, err
}

func (c *Console) pauseSchedule(ctx context.Context, r *request) (outcome, error) {
	name := r.PathValue("name")
	q := Question{Command: c.commandLine("schedule", "pause", name), Summary: "pause the schedule " + name}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.PauseSchedule(ctx, name, ""))
}

func (c *Console) resumeSchedule(ctx context.Context, r *request) (outcome, error) {
	name := r.PathValue("name")
	q := Question{Command: c.commandLine("schedule", "resume", name), Summary: "resume the schedule " + name}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	s, err := c.actor.ResumeSchedule(ctx, name)
	return q.reportLine(s.Name+", "+s.State, err) // The command prints all that the page shows.
}

func (c *Console) deleteSchedule(ctx context.Context, r *request) (outcome, error) {
	name := r.PathValue("name")
	q := Question{
		Command: c.commandLine("schedule", "remove", name),
		Summary: "delete the schedule " + name + " with its steps, and cancel its runs",
		IsFinal: true,
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.RemoveSchedule(ctx, name))
}
