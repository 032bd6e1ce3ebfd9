package sessiontable

import (
	"slices"

	"dominion/call"
	"dominion/internal/work/job"
)

// ErrTwinSilent is the answer for a name as long as one of its machines has given none.
var ErrTwinSilent = call.Errorf(call.Busy, "another machine with this certificate has not answered")

// The ranks of the answers of twins. The highest counts.
const (
	rankNone = iota
	rankNotStarted
	rankInterrupted
	rankRan
	rankRunning
)

func rankAnswer(a job.Answer) int {
	switch {
	case a.State == job.None:
		return rankNone
	case a.State == job.Running:
		return rankRunning
	case a.Result.Code == call.Unknown:
		return rankInterrupted
	case a.Result.Code != call.OK && a.Result.Took == 0:
		return rankNotStarted
	}
	return rankRan
}

// ChooseAnswer returns the first answer of the highest rank. If one is missing, only a call that ran or runs counts.
func ChooseAnswer(answers []job.Answer, isComplete bool) job.Answer {
	if len(answers) > 0 {
		best := slices.MaxFunc(answers, func(a, b job.Answer) int { return rankAnswer(a) - rankAnswer(b) })
		if isComplete || rankAnswer(best) >= rankRan {
			return best
		}
	}
	return job.Answer{Err: ErrTwinSilent}
}
