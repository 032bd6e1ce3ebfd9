package upgrader

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/minion/agent"
	"dominion/internal/modules/command"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/work/journal"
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

// lostCommand returns the result of a command.run that killed the agent for an upgrade, or nil while the
// trial lasts. ok is false for any other job.
func (u *upgrader) lostCommand(lost journal.Lost) (r *fleetpb.Result, ok bool) {
	if lost.Method != upgrade.MethodRun {
		return nil, false
	}
	if lost.Job.String() == u.Trial {
		return nil, true
	}
	if o := upgrade.LastOutcome(u.state); o.Job == lost.Job.String() {
		return commandResult(o), true
	}
	return nil, false
}

// commandResult returns an outcome as the result of a command that printed it.
func commandResult(o upgrade.Outcome) *fleetpb.Result {
	r, exit := &fleetpb.Result{}, 0
	result, err := o.Result()
	if err != nil {
		r, exit = agent.Failure(err), 1
	}
	stdout, _ := json.Marshal(result) // both types always encode
	r.Output, _ = json.Marshal(command.Result{Exit: exit, Stdout: new(string(stdout) + "\n"), Stderr: new("")})
	return r
}

// AnswerUpgrade concludes the job of an upgrade in the state directory of a stopped agent.
func AnswerUpgrade(state string, o upgrade.Outcome) (err error) {
	closeFile := func(c io.Closer) { err = errors.Join(err, c.Close()) }
	dir, err := pki.OpenDir(state)
	if err != nil {
		return err
	}
	defer closeFile(dir)
	if err := dir.Lock(); err != nil {
		return err
	}

	own, err := audit.OpenFileLog(filepath.Join(state, agent.DirLog.Name), audit.FileLogOptions{})
	if err != nil {
		return err
	}
	defer closeFile(own)
	jobs, err := journal.Open(filepath.Join(state, agent.DirJournal.Name), journal.Options{Strict: true})
	if err != nil {
		return err
	}
	defer closeFile(jobs)
	if err := own.Restore(jobs.Memo()); err != nil {
		return err
	}

	for _, lost := range jobs.Lost() {
		if lost.Job.String() != o.Job {
			continue
		}
		r := commandResult(o)
		record := &auditpb.MinionRecord{ // the digest of the arguments is lost, so it vouches for no result
			TimeMs: time.Now().UnixMilli(), Job: lost.Job[:], Method: lost.Method, Overlord: lost.Overlord, Code: uint32(call.Unknown), Detail: r.Detail,
		}
		if _, err := own.Append(record); err != nil {
			return err
		}
		return jobs.Conclude(lost.Job, r)
	}
	return nil
}
