package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/wire/session"
)

func newRecent(text string) session.RecentOutput {
	return session.RecentOutput{Data: [2][]byte{[]byte(text)}}
}

func TestRecentOutputSaysWhyAMachineShowsNone(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, rack := g.connect("m1"), g.connect("rack1")
		id := g.start(order{to: "m1", behind: "m2", method: "command.run"}).Run.Plan.ID
		req := &apipb.WatchRequest{Job: id.String(), Now: true, Recent: true}
		both := func(own, below any, want ...string) {
			t.Helper()
			m1.says(session.MethodOutput, own)
			rack.says(session.MethodOutputs, below)
			g.wantEvents(req, slices.Concat([]string{"accepted"}, want, []string{"progress"})...)
		}
		both(newRecent("one"), session.OutputsResult{"m1": newRecent("forged"), "m2": newRecent("two")},
			"recent m1 one", "recent m2 two")
		long := newRecent(strings.Repeat("x", recentFirst+1))
		both(long, session.OutputsResult{"m2": long}, "recent m[1,2] the response is too long")
		both(call.Errorf(call.Failed, "no output"), nil,
			"recent m2 overlord/rack1 is not responding", "recent m1 the agent is not responding")
		m1.leave()
		both(nil, session.OutputsResult{}, "recent m1 the agent is offline")
		g.redact(id)
		rack.forget()
		both(nil, session.OutputsResult{"m2": newRecent("secret")}, "recent m[1,2] the job has been redacted")
		rack.want()
	})
}

func TestOnlyRunningCommandsAreAskedForOutput(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		m1.says(session.MethodOutput, newRecent("one"))
		for _, o := range []order{
			{to: "m1"}, {to: "m1", method: "command.run", in: time.Minute}, {to: "m2", method: "command.run"},
		} {
			o.wait = true
			id := g.start(o).Run.Plan.ID
			g.wantEvents(&apipb.WatchRequest{Job: id.String(), Now: true, Recent: true}, "accepted", "progress")
		}

		r := g.start(order{to: "m1", method: "command.run"})
		req := &apipb.WatchRequest{Job: r.Run.Plan.ID.String(), Recent: true}
		for _, answer := range []any{newRecent("one"), call.Errorf(call.Busy, "later")} {
			for _, req.Now = range []bool{true, false} {
				m1.says(session.MethodOutput, answer)
				w := watcher{failAt: "recent"}
				if err := serve(g.briefly(time.Second), g.Watch, req, w.Send); !errors.Is(err, errWatcherGone) {
					t.Errorf("a watcher that cannot take %v, with Now %t: %v", answer, req.Now, err)
				}
			}
		}
		m1.says(session.MethodOutput, newRecent("one"))
		time.AfterFunc(700*time.Millisecond, func() {
			m1.says(session.MethodOutput, session.RecentOutput{Data: newRecent("two").Data, At: session.Offsets{3}})
		})
		time.AfterFunc(1700*time.Millisecond, func() { r.Run.End("m1", call.Result{}) })
		var w watcher
		g.must(serve(t.Context(), g.Watch, req, w.Send))
		w.seen = slices.DeleteFunc(w.seen, func(s string) bool { return s == "progress" })
		want := []string{"accepted", "recent m1 one", "recent m1 two", "results m1", "closed"}
		if !slices.Equal(w.seen, want) {
			t.Errorf("the watcher got %q; want %q", w.seen, want)
		}
	})
}

func TestRoundOfRecentOutputCanEndBetweenPages(t *testing.T) {
	t.Parallel()
	names := make([]string, session.MaxRecentMachines+1)
	for i := range names {
		names[i] = fmt.Sprint("m", i)
	}
	pages, reader := 0, new(Running).newRecentReader(nil)
	reader.fetch = func(context.Context, map[string]session.Offsets, int) session.OutputsResult {
		pages++
		return nil
	}
	err := reader.readRound(t.Context(), names, recentFirst, func() error { return errWatcherGone })
	if !errors.Is(err, errWatcherGone) || pages != 1 {
		t.Errorf("readRound = %v after %d pages; want it to end after one", err, pages)
	}
}

func TestParentGetsRecentOutputOnlyOfItsOwnJobs(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		for _, name := range []string{"m1", "m2"} {
			g.connect(name).says(session.MethodOutput, newRecent(name))
		}
		args := session.OutputsArgs{Machines: map[string]session.Offsets{"m1": {}, "m2": {}}, Limit: 100}
		for fromParent, want := range map[bool]int{true: 1, false: 0} {
			args.Job = g.start(order{to: "m1", method: "command.run", fromParent: fromParent}).Run.Plan.ID.String()
			got, err := g.OutputsForParent(t.Context(), g.encode(args))
			if err != nil || len(got) != want || fromParent && string(got["m1"].Data[0]) != "m1" {
				t.Errorf("of a job from the parent (%t) it gets %v, %v", fromParent, got, err)
			}
		}
		args.Limit = session.MaxRecentPage
		for raw, text := range map[string]string{"{": "arguments", "{}": "job", string(g.encode(args)): "exceeds"} {
			_, err := g.OutputsForParent(t.Context(), []byte(raw))
			g.wantError("a bad request", err, call.Invalid, text)
		}
	})
}
