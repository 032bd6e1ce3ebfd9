package terminals

import (
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the proof of a machine's enrolment to the daemon.
func (sv *Service) Part() core.Part {
	return core.Part{
		OnJobStart: sv.NoteStart,
		FromParent: []session.Route{core.AnswerParent(session.MethodEnrolment, sv.EnrolmentForParent)},
	}
}
