package sessiontable

import (
	"reflect"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

func TestAnswerOfTheTwinThatRanTheCallCounts(t *testing.T) {
	t.Parallel()
	finished := func(code call.Code, took time.Duration) job.Answer {
		return job.Answer{State: job.Finished, Result: call.Result{Code: code, Took: took}}
	}
	none, running, silent := job.Answer{}, job.Answer{State: job.Running}, job.Answer{Err: ErrTwinSilent}
	ok, failed := finished(call.OK, 0), finished(call.Failed, time.Second)
	interrupted, refused := finished(call.Unknown, time.Second), finished(call.Denied, 0)

	for name, c := range map[string]struct {
		answers    []job.Answer
		isComplete bool
		want       job.Answer
	}{
		"neither has it":             {[]job.Answer{none, none}, true, none},
		"one still runs it":          {[]job.Answer{ok, running}, true, running},
		"the copy was interrupted":   {[]job.Answer{interrupted, failed}, true, failed},
		"the copy never started":     {[]job.Answer{refused, interrupted}, true, interrupted},
		"both ran it":                {[]job.Answer{failed, ok}, true, failed},
		"the offline one may run it": {[]job.Answer{interrupted}, false, silent},
		"the connected one ran it":   {[]job.Answer{ok}, false, ok},
		"nobody answers":             {nil, false, silent},
	} {
		if got := ChooseAnswer(c.answers, c.isComplete); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: ChooseAnswer = %+v; want %+v", name, got, c.want)
		}
	}
}
