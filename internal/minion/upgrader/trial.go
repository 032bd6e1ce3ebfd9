package upgrader

import (
	"context"

	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/sys/await"
)

// endTrial reports the first session to the watchdog, and stops the daemon when no job runs. Until then,
// only timed orders can have started.
func (u *upgrader) endTrial() {
	a := u.agent
	if err := upgrade.ReportSession(); err != nil {
		a.Log().Error("cannot tell the upgrade watchdog that the agent has connected", "error", err)
	}
	if len(a.StopIfIdle(call.JobID{}, upgrade.Patience{Wait: upgrade.FinishTime}, true)) > 0 {
		await.Notify(u.stopLater)
		return
	}
	a.IgnoreCalls()
	u.Stop(nil)
}

// stopAfterJobs stops the daemon if endTrial could not.
func (u *upgrader) stopAfterJobs(ctx, _ context.Context) {
	select {
	case <-ctx.Done():
	case <-u.stopLater:
		patience := upgrade.Patience{Wait: upgrade.FinishTime}
		_ = u.agent.StopWhenIdle(ctx, call.JobID{}, patience) // at worst the stop cancels a job
		u.Stop(nil)
	}
}
