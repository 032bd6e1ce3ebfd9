package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
	"dominion/internal/work/journal"
)

const (
	idleEvery      = 200 * time.Millisecond
	supervisorTime = 5 * time.Second // for an init system to start the agent again
)

// replacement is an upgrade by a command that the agent runs.
type replacement struct {
	*Trial
	settings Settings
	from     string
	old      blob.Digest
}

// Replace upgrades the agent that runs this process as a command. The new program is in file. If it returns a
// changed Result, it has killed the agent, and the next agent answers the command.
func Replace(ctx context.Context, file string, want blob.Digest, patience Patience) (Result, error) {
	agent, err := parentAgent()
	if err != nil {
		return Result{}, err
	}
	r := &replacement{}
	if r.old, err = agent.Digest(); err != nil {
		return Result{}, err
	}
	line, err := output(ctx, &exec.Cmd{Path: agent.proc("exe"), Args: []string{"dominion", "version"}})
	words := strings.Fields(string(line))
	if err != nil || len(words) < 2 || words[0] != "dominion" {
		return Result{}, errors.New("this command must be started by an agent; use dominion upgrade")
	}
	if r.from = words[1]; r.old == want {
		return Result{Version: r.from}, nil
	}
	if r.Trial, err = Prepare(ctx, agent, want, fromFile(file)); err != nil {
		return Result{}, err
	}
	if err = r.addWatchdog(ctx); err == nil {
		err = r.takeOver(ctx, patience)
	}
	if err != nil {
		r.Discard()
		return Result{}, err
	}
	return Result{Changed: true}, nil
}

// parentAgent returns the parent process, unless Replace must not kill it.
func parentAgent() (Process, error) {
	agent, err := ProcessOf(os.Getppid())
	if err != nil {
		return agent, err
	}
	first, _ := ProcessOf(1) // only root may read it
	switch {
	case slices.Contains(agent.Args, "overlord") && !slices.Contains(agent.Args, "minion"):
		return agent, ErrOverlord
	case agent.getenv(Variable) != "":
		return agent, ErrBusy
	case first.Program == agent.Program && slices.Equal(first.Args, agent.Args):
		return agent, errors.New("the agent is the main process of a container; replace the container's image instead")
	}
	return agent, nil
}

// ErrOverlord refuses to upgrade the agent inside a sub-overlord.
var ErrOverlord = errors.New("this is a sub-overlord; back up its store and upgrade it on its host")

// addWatchdog prepares this program as the watchdog, if the agent's program has none.
func (r *replacement) addWatchdog(ctx context.Context) (err error) {
	if r.settings, err = r.Settings(ctx); err != nil {
		return err
	}
	if _, err := trialVersion(ctx, r.agent.proc("exe")); err == nil {
		return nil
	}
	self := Process{PID: os.Getpid()}
	if r.plan.Installed, err = self.Digest(); err != nil {
		return err
	}
	r.plan.Released = true
	if err := r.store(fileOld, r.old, fromFile(r.agent.proc("exe"))); err != nil {
		return err
	}
	return r.store(fileWatchdog, r.plan.Installed, fromFile(self.proc("exe")))
}

// takeOver kills the agent at a moment without other jobs, and has it started again.
func (r *replacement) takeOver(ctx context.Context, patience Patience) error {
	job, err := r.freezeWhenIdle(ctx, patience)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	var unit string
	if err = LastOutcome(r.settings.State).CheckOrder(job); err == nil {
		unit, err = process.LeaveAgentService(ctx, r.agent.PID, job)
	}
	if err == nil {
		err = r.Begin(job, r.settings, r.from, r.old)
	}
	if err != nil {
		r.signal(syscall.SIGCONT)
		return err
	}
	successor := r.successor()
	if patience.EndStreams {
		r.agent.resetOnExit()
	}
	r.signal(syscall.SIGKILL)
	if unit != "" && process.RestartUnit(ctx, unit) == nil {
		return nil
	}
	for began := time.Now(); time.Since(began) < supervisorTime; time.Sleep(idleEvery) {
		if p, err := readPlan(r.agent); err != nil || p.Begun {
			return nil
		}
	}
	_ = successor.Start() // nobody reads an error any more, and the plan must stay for the next start
	return nil
}

func (r *replacement) signal(sig syscall.Signal) {
	if os.Getppid() == r.agent.PID {
		_ = syscall.Kill(r.agent.PID, sig) // it fails only if the agent has just ended
	}
}

// successor returns the command that starts the agent again if no init system does. Its log goes to the
// same file, unless that is a socket.
func (r *replacement) successor() *exec.Cmd {
	a := r.agent
	cmd := &exec.Cmd{Path: a.Program, Args: a.Args, Dir: a.Dir, Env: append([]string{}, a.Env...), SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if log, err := os.OpenFile(a.proc("fd/2"), os.O_WRONLY|os.O_APPEND|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0); err == nil {
		_ = syscall.SetNonblock(int(log.Fd()), false) // the flag only kept a pipe without a reader from blocking the open
		cmd.Stdout, cmd.Stderr = log, log
	}
	return cmd
}

// freezeWhenIdle stops the agent with SIGSTOP while no other job blocks the upgrade, and returns this command's job.
func (r *replacement) freezeWhenIdle(ctx context.Context, patience Patience) (call.JobID, error) {
	dir := filepath.Join(r.settings.State, "journal")
	for began := time.Now(); ; {
		late := time.Since(began) >= patience.Wait
		jobs, err := blockingJobs(dir, patience, late)
		if err == nil && len(jobs) == 1 {
			if err = r.freeze(ctx); err == nil {
				jobs, err = blockingJobs(dir, patience, late)
			}
			if err == nil && len(jobs) == 1 {
				return jobs[0].ID, nil
			}
			r.signal(syscall.SIGCONT)
		}
		switch {
		case err != nil:
			return call.JobID{}, err
		case len(jobs) == 0:
			return call.JobID{}, fmt.Errorf("this job is not in the agent's journal in %s", dir)
		case late:
			return call.JobID{}, patience.StillBusy(withoutOwnJob(jobs))
		}
		if err := await.Sleep(ctx, idleEvery); err != nil {
			return call.JobID{}, err
		}
	}
}

// blockingJobs returns the jobs in a journal that block the upgrade, and this command's own.
func blockingJobs(dir string, patience Patience, late bool) ([]OtherJob, error) {
	methods, err := journal.Unfinished(dir)
	var jobs []OtherJob
	for id, method := range methods {
		jobs = append(jobs, OtherJob{ID: id, Method: method})
	}
	return patience.Blocking(jobs, late), err
}

// withoutOwnJob leaves out this command's job, unless others have the same method and so hide it.
func withoutOwnJob(jobs []OtherJob) []OtherJob {
	others := slices.DeleteFunc(slices.Clone(jobs), func(j OtherJob) bool { return j.Method == MethodRun })
	if len(others) == len(jobs)-1 {
		return others
	}
	return jobs
}

// freeze returns when all threads of the agent have stopped.
func (r *replacement) freeze(ctx context.Context) error {
	ctx, stop := context.WithTimeoutCause(ctx, answerTime, errors.New("the agent did not stop in time"))
	defer stop()
	r.signal(syscall.SIGSTOP)
	running := func(file string) bool {
		stat, err := os.ReadFile(file)
		return err == nil && !bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" T"))
	}
	for {
		threads, err := filepath.Glob(r.agent.proc("task/*/stat"))
		if err != nil || !slices.ContainsFunc(threads, running) {
			return err
		}
		if err := await.Sleep(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}
