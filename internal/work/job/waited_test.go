package job_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

func TestDeadlineMovesOnceForACallThatHasWaited(t *testing.T) {
	const sent = "0s delegate dc1:c, 0s send a, 0s send b, "
	for _, tt := range []struct {
		name      string
		lacksHint bool
		hear      func(*job.Run)
		want      string
	}{
		{
			name: "a machine waits twice",
			hear: func(r *job.Run) { r.NoteWaited("a"); r.NoteWaited("a") },
			want: "500ms cancel b, 1s cancel a, 1s end",
		},
		{
			name: "it then stops its call",
			hear: func(r *job.Run) { r.NoteWaited("a"); r.Ending("a") },
			want: "500ms cancel b, 9s cancel a, 9s end",
		},
		{
			name: "a machine below a sub-overlord waits",
			hear: func(r *job.Run) { r.NoteWaitedBelow("dc1") },
			want: "500ms cancel a, 500ms cancel b, 1s end",
		},
		{
			name: "that one then stops its call",
			hear: func(r *job.Run) { r.NoteWaitedBelow("dc1"); r.Ending("dc1") },
			want: "500ms cancel a, 500ms cancel b, 9s end",
		},
		{
			name: "the parent does not extend its deadline", lacksHint: true,
			hear: func(r *job.Run) { r.NoteWaited("a"); r.NoteWaitedBelow("dc1") },
			want: "500ms cancel a, 500ms cancel b, 500ms end",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				req := mapped(request(t, 500*time.Millisecond, nil, "a", "b", "c"), "a,b", hop("dc1", "c"))
				req.ExtendsDeadline = !tt.lacksHint
				s := newScript(t, req)
				time.AfterFunc(499*time.Millisecond, func() { tt.hear(s.run) })
				wantCode(t, s.play(t, sent+tt.want), call.NoAnswer, "no answer within", "a", "b", "c")
			})
		})
	}
}
