package fleet

import (
	"context"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/cli/jobview"
)

// tellAffectedSchedules names the schedules that a machine loses or gains with a new name. The overlord itself refuses
// a rename that a schedule forbids.
func tellAffectedSchedules(ctx context.Context, o *jobview.Ordering, old, renamed string) {
	conn, tell := o.Sender.Conn, o.View.Tell
	req := &apipb.PreviewRenameRequest{OldName: old, NewName: renamed}
	effect, err := conn.ScheduleControl.PreviewRename(ctx, req)
	if call.CodeOf(err) == call.Denied { // The order reports a missing right.
		return
	}
	if err != nil {
		if list, _ := conn.Schedules(ctx); len(list) > 0 {
			tell("cannot determine which schedules are affected by renaming %s: %s; see: dominion schedule list",
				old, call.DetailOf(err))
		}
		return
	}

	if effect.Refusal != "" {
		if o.Request.DryRun {
			tell("the overlord would refuse the rename: %s", effect.Refusal)
		}
		return
	}
	for _, name := range effect.Gains {
		tell("after the rename to %s, the schedule %s will apply to the machine", renamed, name)
	}
	for _, name := range effect.Loses {
		tell("after the rename to %s, the schedule %s will no longer apply to the machine, because its pattern does "+
			"not match the new name",
			renamed, name)
	}
	for _, name := range effect.Outdates {
		tell("after the rename to %s, the schedule %s will not apply to the machine until you sign the schedule "+
			"again: dominion "+
			"schedule sign %[2]s",
			renamed, name)
	}
	if effect.Partial {
		tell("a parent overlord is offline, so renaming %s may affect other schedules too", old)
	}
}
