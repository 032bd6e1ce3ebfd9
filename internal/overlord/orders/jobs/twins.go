package jobs

import (
	"context"
	"encoding/json"
	"slices"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// tellTwins calls tell for every session with the name of s, and returns the machines that all have confirmed.
func (jm *Manager) tellTwins(
	ctx context.Context, s *session.Session, tell func(context.Context, *session.Session) (confirmed []string),
) []string {
	if !jm.Fleet.MayHaveTwin(s.Peer().Name) {
		return tell(ctx, s)
	}

	tellOne := func(ctx context.Context, twin *session.Session) ([]string, error) {
		if confirmed := tell(ctx, twin); len(confirmed) > 0 {
			return slices.Sorted(slices.Values(confirmed)), nil
		}
		return nil, sessiontable.ErrTwinSilent
	}
	lists, isComplete := sessiontable.AskTwins(ctx, &jm.Fleet, s, tellOne)
	if !isComplete {
		return nil
	}

	common := lists[0]
	for _, list := range lists[1:] {
		common = slices.DeleteFunc(common, func(name string) bool { return !nameset.Contains(list, name) })
	}
	return common
}

// takeStopAnswer takes the result in a machine's answer to a stop. A twin may have a truer one, so then all are asked.
func (r *Running) takeStopAnswer(machine string, a job.Answer) {
	if r.jm.Fleet.MayHaveTwin(machine) {
		r.Run.Finishing(machine)
	} else {
		r.Run.DeliverAnswer(machine, a)
	}
}

// askTwins puts the question to every session of the name. A clone has not got the call, or finds it interrupted, and
// that must not replace the result of the machine that runs it.
func (a *question) askTwins(args json.RawMessage) {
	ctx, stop := context.WithTimeout(a.r.jm.Life, sessiontable.CallTimeout)
	defer stop()

	askOne := func(ctx context.Context, twin *session.Session) (job.Answer, error) {
		var doc []byte
		err := twin.Ask(ctx, session.MethodJob, args, &doc)
		return a.answer(doc, err), err
	}
	answer := sessiontable.ChooseAnswer(sessiontable.AskTwins(ctx, &a.r.jm.Fleet, a.session, askOne))
	answer.Number = a.number
	a.r.Run.DeliverAnswer(a.machine, answer)
}
