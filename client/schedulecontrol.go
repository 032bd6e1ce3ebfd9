package client

import (
	"context"
	"encoding/json"
	"fmt"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/work/schedules"
)

// PauseSchedule lets the runs of a schedule finish, and starts no more until ResumeSchedule. The result's MayRun names
// the machines that could not be told. reason may be empty.
func (c *Conn) PauseSchedule(ctx context.Context, name, reason string) (Schedule, error) {
	req := &apipb.PauseScheduleRequest{Name: name, Reason: reason}
	resp, err := c.ScheduleControl.PauseSchedule(ctx, req)
	if err != nil {
		return Schedule{}, err
	}
	return c.scheduleOf(ctx, resp)
}

// ResumeSchedule lets a paused schedule run again from its next time on.
func (c *Conn) ResumeSchedule(ctx context.Context, name string) (Schedule, error) {
	resp, err := c.ScheduleControl.ResumeSchedule(ctx, &apipb.ResumeScheduleRequest{Name: name})
	if err != nil {
		return Schedule{}, err
	}
	return c.scheduleOf(ctx, resp)
}

// WithScheduleSteps verifies an active or paused schedule as SignSchedule does, and calls order with the arguments of
// MethodSteps that run it once. order must sign with the context that it gets. Of opt, only ConfirmRenewal counts.
func (c *Conn) WithScheduleSteps(
	ctx context.Context, name string, opt Options, order func(context.Context, Schedule, json.RawMessage) error,
) error {
	s, err := c.findSchedule(ctx, &apipb.ListSchedulesRequest{Name: name, Steps: true})
	if err != nil {
		return err
	}
	if s.isWithheld {
		return s.explainWithheld()
	}
	if s.signed.Args == nil || s.State != "active" && s.State != schedules.Paused {
		return call.Errorf(call.Conflict, "%s is in the state %s, so it cannot run; see: dominion schedule show %[1]s",
			name, s.State)
	}

	if err := s.checkMachines(); err != nil {
		return err
	}
	if ctx, err = c.checkRenewal(ctx, &s, nil, opt); err != nil {
		return err
	}
	return order(ctx, s, s.signed.Args)
}

// checkMachines compares the overlord's lists of machines with the signed target.
func (s *Schedule) checkMachines() error {
	for _, folded := range []string{s.Machines, s.PausedOn} {
		names, err := expand(folded)
		if err != nil {
			return err
		}
		if len(s.doc.Among(names)) != len(names) {
			return fmt.Errorf("the overlord selected machines that the signature of %s does not cover; nothing "+
				"was sent", s.Name)
		}
	}
	return nil
}
