package guarded

// A stage is one thing that a change does, or one of its outcomes.
type stage int

const (
	// stageCheck validates the new files, and makes sure that an overlord can be reached.
	stageCheck stage = iota
	// stageKeep keeps the old files. From its end on, the next start of the agent would undo the change.
	stageKeep
	stagePlace
	// stageValidate validates the files in their places.
	stageValidate
	stageAct
	stageReconnect
	stageCommit
	stageRestoreFiles
	stageRestoreServices
	// stageRegain makes sure that the old state lets the overlord in again.
	stageRegain

	// The outcomes follow.
	stageDone
	stageRefused // Nothing was changed.
	stageUndone
	stageStuck // The undo has failed.
)

// facts are what the stages of a change depend on. They are known before the first one.
type facts struct {
	// isChanged reports whether a file changes in more than its time, or actions are left from a failed undo.
	isChanged     bool
	hasActions    bool
	mustReconnect bool
}

// A state is how far a change has come.
type state struct {
	stage stage
	// hasActed reports whether an action may have begun.
	hasActed bool
	// isUndoIncomplete reports whether a stage of the undo has failed.
	isUndoIncomplete bool
}

func (s state) isOver() bool { return s.stage >= stageDone }

// advance returns the state that follows when the stage of s has succeeded, or failed.
func (s state) advance(f facts, hasFailed bool) state {
	s.hasActed = s.hasActed || s.stage == stageAct
	hasUndoFailed := s.stage >= stageRestoreFiles && hasFailed
	s.isUndoIncomplete = s.isUndoIncomplete || hasUndoFailed
	s.stage = s.chooseStage(f, hasFailed)
	return s
}

func (s state) chooseStage(f facts, hasFailed bool) stage {
	isUndoing := s.stage >= stageRestoreFiles
	switch {
	case s.stage == stageRestoreFiles && s.hasActed: // Even with a file missing, this may let the overlord in again.
		return stageRestoreServices
	case s.stage == stageRestoreServices && f.mustReconnect:
		return stageRegain
	case s.isUndoIncomplete:
		return stageStuck
	case isUndoing && f.isChanged:
		return stageUndone
	case isUndoing, hasFailed && s.stage < stagePlace:
		return stageRefused
	case hasFailed:
		return stageRestoreFiles
	case s.stage == stageCommit:
		return stageDone
	}

	acts := f.isChanged && f.hasActions
	reconnects := f.isChanged && f.mustReconnect
	next := s.stage + 1
	if next == stageAct && !acts {
		next++
	}
	if next == stageReconnect && !reconnects {
		next++
	}
	return next
}

// resumeState returns the state in which a new process takes up a record. Nothing says how far the earlier one came.
func resumeState(p phase, f facts) state {
	switch p {
	case phaseBegun, phaseRetried:
		return state{stage: stageRestoreFiles, hasActed: f.isChanged && f.hasActions}
	case phaseDone:
		return state{stage: stageDone}
	case phaseUndone:
		return state{stage: stageUndone}
	case phaseLastTry, phaseStuck: // An action that takes the machine down must not do so at each start.
		return state{stage: stageStuck}
	}
	return state{stage: stageRefused}
}
