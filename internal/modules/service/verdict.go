package service

import (
	"fmt"
	"slices"
)

// A goal is the state in which an action must leave a unit. If two relations reach a unit, the later goal counts.
type goal int

const (
	// untouched means that systemd's job does not reach the unit.
	untouched goal = iota
	// tried means that systemd starts the unit, but that the named unit does not depend on the outcome.
	tried
	up
	reloaded
	restarted
	down
)

// A snapshot is the state of a unit at one moment.
type snapshot struct {
	active string
	hasJob bool
	// invocation changes with each start.
	invocation string
	// result and reloadResult say why a service or its last reload has failed. They are empty after a success.
	result, reloadResult string
	exitStatus           int32
	// isSkipped reports whether a condition has prevented the last start.
	isSkipped bool
	// isOneshot reports whether the unit is inactive whenever its work is done.
	isOneshot bool
	// isTask reports whether the unit's file suggests that it may exit by itself.
	isTask bool
	// hasProcess reports whether systemd watches a process of the unit.
	hasProcess bool
	// mainPID is the last main process, if that is still among the processes. A stopped unit may have left some.
	mainPID   uint32
	processes []uint32
	// deadScript is the path of an init script that reports its daemon as not running.
	deadScript string
	// instance describes the main process.
	instance instance
}

func (s snapshot) runs() bool { return s.active == "active" || s.active == "reloading" }

func (s snapshot) isStopped() bool {
	return !s.hasJob && (s.active == "inactive" || s.active == "failed")
}

// describeFailure says how the unit has failed, or returns "".
func (s snapshot) describeFailure() string {
	switch {
	case s.result == "":
		return ""
	case s.exitStatus != 0:
		return fmt.Sprintf("it failed with %s %d", s.result, s.exitStatus)
	}
	return "it failed with " + s.result
}

// A course is a unit's goal, and what an action has done to the unit. Its methods are pure.
type course struct {
	goal goal
	// isNamed reports whether the call names the unit.
	isNamed bool
	// before precedes the action, done is from when systemd had finished it, and now is the latest snapshot.
	before, done, now snapshot
}

// needsAction reports whether the goal did not hold before the action.
func (c course) needsAction() bool {
	s := c.before
	switch c.goal {
	case down:
		return !s.isStopped() || s.mainPID != 0
	case tried:
		return s.isStopped() && !s.isOneshot && !s.isSkipped
	case up:
		isFinished := s.active == "inactive" && (s.isOneshot || s.isSkipped) && !c.isNamed
		holds := s.runs() || isFinished
		return s.hasJob || !holds
	}
	return true
}

// isPassedOver reports whether systemd drops the unit's job as redundant, and with it all jobs that follow from it.
func (c course) isPassedOver() bool {
	switch {
	case c.isNamed:
		return false
	case c.goal == down:
		return c.before.isStopped()
	}
	return c.goal <= up && c.before.runs() && !c.before.hasJob
}

// isPending reports whether it is too early for a verdict.
func (c course) isPending() bool {
	switch {
	case c.goal == tried:
		return false
	case c.goal == down && c.isStartedAgain():
		return false
	case c.keepsOldWorkers() && c.now.instance.isLoading:
		return true
	}
	return c.now.hasJob || c.now.active == "deactivating"
}

func (c course) isStartedAgain() bool {
	isStarted := c.now.runs() || c.now.active == "activating"
	return isStarted && c.now.invocation != c.before.invocation
}

// keepsOldWorkers reports whether a master has not accepted a reload. Its reload command succeeds before it tries.
func (c course) keepsOldWorkers() bool {
	isNew := func(worker string) bool { return !slices.Contains(c.before.instance.workers, worker) }
	hadWorkers := len(c.before.instance.workers) > 0
	return c.goal == reloaded && hadWorkers && !slices.ContainsFunc(c.now.instance.workers, isNew)
}

func (c course) hasChanged() bool {
	return c.before.active != c.now.active || c.before.invocation != c.now.invocation
}

// findFault says why the goal does not hold, or returns "".
func (c course) findFault() string {
	switch {
	case c.goal == tried:
		return ""
	case c.goal == down:
		return c.findStopFault()
	case !c.now.runs() || c.now.invocation != c.done.invocation:
		return c.findExitFault()
	case c.now.hasJob:
		return "systemd has not finished its job"
	case c.now.deadScript != "":
		return "it is active, but '" + c.now.deadScript + " status' reports that its daemon is not running"
	case c.goal == restarted && slices.Contains(c.now.processes, c.before.mainPID):
		return fmt.Sprintf("its former main process %d is still running", c.before.mainPID)
	case c.goal != reloaded:
		return ""
	case c.now.invocation != c.before.invocation:
		return "it did not keep running"
	case c.now.reloadResult != "":
		return "its reload failed with " + c.now.reloadResult
	case c.keepsOldWorkers():
		return "it has started no new worker, so it still uses its old configuration; its journal or its error log " +
			"in /var/log says why"
	}
	return ""
}

// findStopFault is needed because systemd calls a stop done even if it has failed.
func (c course) findStopFault() string {
	// An interrupted start fails by the signal of the stop, and a service that keeps crashing may do so once more.
	wasInterrupted := c.before.active == "activating" && c.now.result != "timeout"
	hasFailed := c.now.active == "failed" && !c.before.isStopped() && !wasInterrupted

	switch {
	case c.isStartedAgain():
		return "it was started again, as by a timer or by a unit that wants it; stop that unit first"
	case !c.now.isStopped():
		return "it is still " + c.now.active
	case c.now.mainPID != 0:
		return fmt.Sprintf("its main process %d is still running; kill it", c.now.mainPID)
	case hasFailed && c.now.result != "":
		return "it is no longer running, but its stop failed with " + c.now.result
	case hasFailed:
		return "its stop failed"
	}
	return ""
}

// findExitFault judges a unit that should run, but has not kept its invocation. systemd reports success as soon as it
// has forked a simple service, and also if a condition prevents the start.
func (c course) findExitFault() string {
	isPulledIn := c.goal == up && !c.isNamed
	mayExit := isPulledIn || (c.now.isTask && c.goal != reloaded)
	hasExited := c.now.active == "inactive" || c.now.active == "deactivating"

	switch {
	case c.now.isSkipped && isPulledIn:
		return ""
	case c.now.isSkipped:
		return "a condition in its unit file is not met"
	case c.now.result != "":
		return c.now.describeFailure()
	case isPulledIn && !c.hasChanged() && c.needsAction() && !c.now.isTask:
		return "it did not start"
	case mayExit && hasExited:
		return ""
	}
	return "it did not keep running"
}
