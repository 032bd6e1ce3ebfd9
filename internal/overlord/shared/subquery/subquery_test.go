package subquery

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func TestHopKeepsATenthWithinBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		for left, want := range map[time.Duration]time.Duration{
			100 * ms: 80 * ms, time.Second: 900 * ms, 30 * time.Second: 29_500 * ms, time.Hour: time.Minute,
		} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			if got := LimitWait(ctx, time.Minute); got != want {
				t.Errorf("LimitWait(1m) with %s left = %s; want %s", left, got, want)
			}
			cancel()
		}
	})
}

func TestLessTimeAtEachHop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		above, stop := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer stop()
		hang := func(ctx context.Context, began time.Time) (time.Duration, error) {
			<-ctx.Done()
			return time.Since(began), context.Cause(ctx)
		}

		took, err := Relay(above, "x", time.Now(), hang)
		if took > 80*time.Millisecond {
			t.Errorf("the hop has %s of 100ms", took)
		}
		if call.CodeOf(err) != call.Timeout || !strings.Contains(err.Error(), `no answer from "x" within `) {
			t.Errorf("late: %v", err)
		}
		if _, err := Relay(above, "x", time.Now(), hang); !strings.Contains(err.Error(), "the timeout expired before") {
			t.Errorf("with only the reserve left: %v", err)
		}
	})
}

// join connects a sub-overlord that gives these answers, and then no more.
func join(t *testing.T, co *core.Core, name string, answers ...call.Code) *session.Session {
	near, _ := sessiontest.Link(t, "overlord/"+name, nil, func(s *session.Session, id uint64, _ *fleetpb.Call) {
		if len(answers) > 0 {
			_ = s.Reply(id, &fleetpb.Result{Code: uint32(answers[0])})
			answers = answers[1:]
		}
	})
	co.Fleet.Join(near, time.Now(), func() bool { return false })
	return near
}

func TestEachMissingAnswerHasOneMeaning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		co := new(core.Core)
		join(t, co, "busy", call.Busy, call.OK)
		join(t, co, "hung")
		join(t, co, "broken", call.Failed)
		join(t, co, "no-method", call.NotFound)
		want := map[string]Outcome{
			"busy": Answered, "hung": Silent, "broken": Silent, "no-method": Silent, "gone": Offline,
		}

		parent, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		began := time.Now()
		AskEach(parent, time.Minute, maps.Keys(want), func(ctx context.Context, name string) {
			if err := Ask(ctx, co, name, session.MethodRosters, nil, nil); OutcomeOf(err) != want[name] {
				t.Errorf("%s: %v; want the outcome %d", name, err, want[name])
			}
		})
		if took := time.Since(began); took != 900*time.Millisecond {
			t.Errorf("the questions took %s of the parent's second; want 900ms", took)
		}
	})
}

func TestQuestionFollowsARenewedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		co, done := new(core.Core), make(chan error)
		old := join(t, co, "mid")
		go func() { done <- Ask(t.Context(), co, "mid", session.MethodMap, nil, nil) }()
		synctest.Wait()

		join(t, co, "mid", call.OK)
		old.Close(call.OK, "replaced")
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestQuestionsHaveAWidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		go AskEach(t.Context(), time.Second, slices.Values(make([]int, Width+1)), func(ctx context.Context, _ int) {
			begun.Add(1)
			<-ctx.Done()
		})
		for _, want := range []int32{Width, Width + 1} {
			synctest.Wait()
			if begun.Load() != want {
				t.Errorf("%d questions have begun; want %d", begun.Load(), want)
			}
			time.Sleep(time.Second)
		}
	})
}
