package console

import (
	"context"

	"dominion/internal/front/document"
	"dominion/internal/front/ui"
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

func (c *Console) stopSchedule(ctx context.Context, r *request) (outcome, error) {
	name := r.PathValue("name")
	q := Question{c.commandLine("schedule", "remove", name), "stop the schedule " + name}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	s, err := c.conn.StopSchedule(ctx, name)
	if s.MayRun != "" {
		return q.report("Stopped. It may still run on %s.", ui.Shorten(s.MayRun, 300)), err
	}
	return q.report("Stopped."), err
}
