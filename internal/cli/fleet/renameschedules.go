package fleet

import (
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/cli/jobview"
)

// tellAffectedSchedules names the schedules that a machine loses or gains with a new name. The overlord itself refuses
// a rename that a schedule forbids.
func tellAffectedSchedules(ctx context.Context, o *jobview.Ordering, old, renamed string) {
	conn, tell := o.Sender.Conn, o.View.Tell
	req := &apipb.PreviewRenameRequest{OldName: old, NewName: renamed}
	resp, err := conn.ScheduleControl.PreviewRename(ctx, connect.NewRequest(req))
	if call.CodeOf(err) == call.Denied { // The order reports a missing right.
		return
	}
	if err != nil {
		if list, _ := conn.Schedules(ctx); len(list) > 0 {
			tell("the overlord does not say which schedules %s loses or gains (an overlord of version 0.3.0 "+
				"cannot); see: dominion schedule list", old)
		}
		return
	}

	effect := resp.Msg
	if effect.Refusal != "" {
		if o.Request.DryRun {
			tell("the overlord would refuse: %s", effect.Refusal)
		}
		return
	}
	for _, name := range effect.Gains {
		tell("under the name %s the machine gains the schedule %s", renamed, name)
	}
	for _, name := range effect.Loses {
		tell("under the name %s the machine loses the schedule %s, whose pattern does not match that name",
			renamed, name)
	}
	for _, name := range effect.Outdates {
		tell("under the name %s the machine loses the schedule %s, until you sign the schedule again: dominion "+
			"schedule sign %[2]s",
			renamed, name)
	}
	if effect.Partial {
		tell("an overlord above is offline or too old, so %s may lose or gain further schedules", old)
	}
}
