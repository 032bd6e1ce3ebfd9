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
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/stream"
)

var errWatcherGone = errors.New("the watcher is gone")

// watcher notes the events of a job in words. It fails once, at the first event that begins with failAt.
type watcher struct {
	failAt string
	seen   []string
}

func (w *watcher) Send(ev *apipb.CallEvent) error {
	text := "progress"
	switch e := ev.Event.(type) {
	case *apipb.CallEvent_Accepted:
		text = "accepted"
	case *apipb.CallEvent_Results:
		text = "results " + e.Results.Names
	case *apipb.CallEvent_Output:
		text = fmt.Sprintf("output %s %s %s", e.Output.Machine, e.Output.Stream, e.Output.Data)
	case *apipb.CallEvent_Recent:
		text = fmt.Sprintf("recent %s %s%s", e.Recent.Machines, e.Recent.Data, e.Recent.Problem)
	case *apipb.CallEvent_Closed:
		text = "closed"
	}
	if w.failAt != "" && strings.HasPrefix(text, w.failAt) {
		w.failAt = ""
		return errWatcherGone
	}
	w.seen = append(w.seen, text)
	return nil
}

// briefly returns the context of a request whose operator leaves after a while.
func (g *rig) briefly(d time.Duration) context.Context {
	ctx, stop := context.WithTimeout(g.as("alice"), d)
	g.t.Cleanup(stop)
	return ctx
}

func (g *rig) wantEvents(req *apipb.WatchRequest, want ...string) {
	g.t.Helper()
	var w watcher
	if err := serve(g.briefly(time.Minute), g.Watch, req, w.Send); err != nil || !slices.Equal(w.seen, want) {
		g.t.Errorf("Watch(%v) = %q, %v; want %q", req, w.seen, err, want)
	}
}

func TestWatcherGetsEachResultOnce(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		p := g.stored(order{to: "m[1,2,3]"}, ended("m1", call.OK))
		g.boot()
		r, id := g.Table.job(p.ID), p.ID.String()
		r.Run.End("m2", call.Result{})
		pass(time.Second)
		g.wantEvents(&apipb.WatchRequest{Job: id, Now: true}, "accepted", "results m1", "results m2", "progress")
		g.wantEvents(&apipb.WatchRequest{Job: id, Now: true, Seen: 1}, "accepted", "results m2", "progress")
		time.AfterFunc(1500*time.Millisecond, func() { r.Run.End("m3", call.Result{}) })
		g.wantEvents(&apipb.WatchRequest{Job: id, Seen: 2}, "accepted", "progress", "results m3", "closed")
		pass(0)
		g.wantEvents(&apipb.WatchRequest{Job: id, Seen: 1}, "accepted", "results m2", "results m3", "closed")
	})
}

func TestWatchEndsAtItsFirstFault(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		closed := g.stored(order{to: "m1"}, ended("m1", call.OK))
		open := g.stored(order{to: "m[1,2,3]", wait: true}, ended("m1", call.OK))
		g.boot()
		g.Table.job(open.ID).Run.End("m2", call.Result{})
		staged := g.start(order{to: "m[1,2]", rules: "--batch 1", in: time.Minute}).Run.Plan
		pass(time.Second)
		for _, tt := range []struct {
			id     call.JobID
			failAt string
			after  time.Duration
		}{
			{closed.ID, "accepted", 0},
			{closed.ID, "results", 0},
			{open.ID, "accepted", 0},
			{open.ID, "results m1", 0},
			{open.ID, "results m2", 0},
			{open.ID, "progress", progressEvery},
			{staged.ID, "progress", 0}, // The state of a rollout is sent at once.
		} {
			w, began := watcher{failAt: tt.failAt}, time.Now()
			err := serve(g.briefly(3*time.Second), g.Watch, &apipb.WatchRequest{Job: tt.id.String()}, w.Send)
			if took := time.Since(began); !errors.Is(err, errWatcherGone) || took != tt.after {
				t.Errorf("a fault at %q: %v after %s; want it after %s", tt.failAt, err, took, tt.after)
			}
		}
		for _, id := range []call.JobID{closed.ID, open.ID} {
			g.faults.Sweep(t, "jobs.(*Manager).Watch", func() error {
				return serve(t.Context(), g.Watch, &apipb.WatchRequest{Job: id.String(), Now: true}, new(watcher).Send)
			})
		}
		w := watcher{failAt: "accepted"}
		if err := serve(g.as("alice"), g.Call, g.request(order{to: "m1"}), w.Send); !errors.Is(err, errWatcherGone) {
			t.Errorf("an operator who cannot be told of the job: %v", err)
		}
	})
}

func TestIdleRunsBeforeEachWaitAndCanEndTheWatch(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.start(order{to: "m1", wait: true})
		for passing, want := range []time.Duration{0, progressEvery} {
			calls, began := 0, time.Now()
			err := Stream(g.briefly(3*time.Second), r, StreamOptions{Idle: func() error {
				if calls++; calls == passing+1 {
					return errWatcherGone
				}
				return nil
			}}, new(watcher))
			if took := time.Since(began); !errors.Is(err, errWatcherGone) || took != want {
				t.Errorf("call %d of Idle fails: %v after %s; want its error after %s", passing+1, err, took, want)
			}
		}
	})
}

func TestStoppingOverlordEndsTheWatchOfJobsThatItLeavesOpen(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.connect("m1")
		terminal := g.start(order{to: "m1", method: stream.MethodTerminal})
		var w watcher
		if _ = Stream(g.briefly(15*time.Second), terminal, StreamOptions{}, &w); len(w.seen) != 1 {
			t.Errorf("the watcher of a terminal got %q in 15 s; want one event", w.seen)
		}
		busy, waiting := g.start(order{to: "m1"}), g.start(order{to: "m2", wait: true})
		close(g.Stopping)
		for r, want := range map[*Running]error{
			busy: context.DeadlineExceeded, waiting: ErrStopping, terminal: ErrStopping,
		} {
			err := Stream(g.briefly(2500*time.Millisecond), r, StreamOptions{}, new(watcher))
			if !errors.Is(err, want) {
				t.Errorf("the watch of %s on %s: %v; want %v", r.Run.Plan.Order.Method, r.Run.Plan.Folded(), err, want)
			}
		}
	})
}

func TestStoppingOverlordWaitsForAJobThatLacksOnlyItsEnd(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		machine := g.connect("m1")
		r := g.start(order{to: "m1", stream: true}) // Such a job stores its end after its results.
		g.faults.FailAll("CloseJob")
		machine.reply(call.OK, "{}")
		g.wantResult(r.Run.Plan.ID, "m1", call.OK, "")
		close(g.Stopping)
		err := Stream(g.briefly(3*time.Second), r, StreamOptions{}, new(watcher))
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the watch ended with %v; want it to go on", err)
		}
		time.AfterFunc(time.Second, g.faults.Mend)
		if g.Table.Wait(g.briefly(time.Minute)); !r.Run.Watch(0).Closed {
			t.Error("the overlord did not wait for the job's end")
		}
	})
}

func TestLiveOutputComesBeforeTheEndOfItsJob(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		peers, live := []*peer{g.connect("m1"), g.connect("m2"), g.connect("m3")}, make(chan *apipb.Output)
		r, want := g.startLive(order{to: "m[1,2,3]", stream: true}, live), []string{"closed"}
		for _, p := range peers {
			for _, name := range streamNames {
				p.send(name, "text")
				want = append(want, "output "+p.near.Peer().Name+" "+name+" text")
			}
			p.reply(call.OK, "{}")
		}
		var w watcher
		g.must(Stream(t.Context(), r, StreamOptions{live: live, Seen: 3}, &w))
		if slices.Sort(w.seen); !slices.Equal(w.seen, slices.Sorted(slices.Values(want))) {
			t.Errorf("the watcher got %q; want %q", w.seen, want)
		}
	})
}

func TestOnlyTheWatcherOfLiveOutputSendsHeartbeats(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, w, over := g.connect("m1"), watcher{failAt: "output"}, make(chan error, 1)
		req, ctx := g.request(order{to: "m1", stream: true}), g.briefly(time.Minute)
		go func() { over <- serve(ctx, g.Call, req, w.Send) }()
		m1.want("call")
		id := g.Table.All()[0].Run.Plan.ID.String()
		beat := func(by, id string) error {
			_, err := g.Heartbeat(g.as(by), &apipb.HeartbeatRequest{Job: id})
			return err
		}
		g.must(beat("alice", id))
		g.wantError("another operator", beat("bob", id), call.NotFound, "not receiving the live output")
		g.wantError("a bad id", beat("alice", "?"), call.Invalid, "")
		m1.send("stdout", "text")
		if err := <-over; !errors.Is(err, errWatcherGone) {
			t.Errorf("a watcher that cannot take output: %v", err)
		}
		g.wantError("after the watch", beat("alice", id), call.NotFound, "not receiving the live output")
	})
}

func TestSlowReaderOfAClosedJobKeepsItsOutput(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		closed, open := g.start(order{to: "m1"}), g.start(order{to: "m1", wait: true})
		for r, want := range map[*Running]error{closed: nil, open: errSilent} {
			w, done := g.watchLive(r, slowSender(watcherSilence+time.Second))
			if err := w.Send(nil); !errors.Is(err, want) {
				t.Errorf("a job that is open (%t): %v; want %v", r.Run.Plan.Wait, err, want)
			}
			done()
		}
	})
}

func TestFindSaysWhyAJobCannotBeWatched(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		find := func(ctx context.Context, id string) error {
			return serve(ctx, g.Watch, &apipb.WatchRequest{Job: id}, new(watcher).Send)
		}
		ctx, open := t.Context(), g.stored(order{to: "m1"}).ID.String()
		g.wantError("a bad id", find(ctx, "?"), call.Invalid, "")
		pruned := call.NewJobID(time.Now().AddDate(-2, 0, 0)).String()
		g.wantError("a pruned job", find(ctx, pruned), call.NotFound, "kept for")
		g.wantError("a job that is not loaded", find(ctx, open), call.Unavailable, "has not started it yet")
		if err := find(g.briefly(10*time.Millisecond), open); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("an operator who leaves meanwhile: %v", err)
		}
		g.must(g.HoldOpen(ctx))
		g.Storage.Hold(ctx, "it is a backup")
		g.wantError("a held job", find(ctx, open), call.Unavailable, "dominion recover")
	})
}

func (g *rig) list(by string, req *apipb.JobsRequest) ([]*apipb.Job, error) {
	resp, err := g.Jobs(g.as(by), req)
	if err != nil {
		return nil, err
	}
	return resp.Jobs, nil
}

func (g *rig) show(id call.JobID) *apipb.Job {
	g.t.Helper()
	jobs, err := g.list("alice", &apipb.JobsRequest{Job: id.String()})
	if g.must(err); len(jobs) != 1 {
		g.t.Fatalf("%d jobs have the id %s", len(jobs), id)
	}
	return jobs[0]
}

func TestLimitedOperatorSeesOnlyItsOwnJobs(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		limited := policy.LimitedName("bob", "test.ping")
		own := g.stored(order{to: "m1", by: limited}, ended("m1", call.OK)).ID
		other := g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		jobs, err := g.list(limited, &apipb.JobsRequest{})
		if err != nil || len(jobs) != 1 || jobs[0].Job != own.String() {
			t.Errorf("the list: %v, %v; want only %s", jobs, err, own)
		}
		for id, want := range map[call.JobID]call.Code{own: call.OK, other: call.NotFound} {
			_, err := g.list(limited, &apipb.JobsRequest{Job: id.String()})
			g.wantError("Jobs", err, want, "")
			err = serve(g.as(limited), g.Watch, &apipb.WatchRequest{Job: id.String()}, new(watcher).Send)
			g.wantError("Watch", err, want, "")
			_, err = g.late(limited, id)
			g.wantError("LateResults", err, want, "")
		}
	})
}

func TestJobsAreListedInPagesAndShownAsTheyAreNow(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		old := g.stored(order{to: "m1", age: time.Minute}, ended("m1", call.OK)).ID
		g.connect("m1")
		r := g.start(order{to: "m[1,2]", wait: true, stream: true, in: time.Minute})
		r.Run.End("m2", call.Result{})
		pass(time.Second)
		id := r.Run.Plan.ID
		j := g.show(id)
		if j.Groups != 1 || j.Counts.Answered != 1 || j.Waiting != "m1" || j.Held != "m1" || j.Rollout != nil {
			t.Errorf("the open job is shown as %v", j)
		}
		jobs, err := g.list("bob", &apipb.JobsRequest{Before: id.String()})
		if len(jobs) != 1 || jobs[0].Job != old.String() {
			t.Errorf("the second page: %v, %v; want only %s", jobs, err, old)
		}
		for _, req := range []*apipb.JobsRequest{{Job: "?"}, {Before: "?"}, {Search: &apipb.Search{Text: "("}}} {
			_, err := g.list("alice", req)
			g.wantError(req.String(), err, call.Invalid, "")
		}
		g.faults.FailAll("jobs.(*Manager).Jobs")
		_, err = g.list("alice", &apipb.JobsRequest{})
		g.wantError("without a store", err, call.Unavailable, faulttest.Text)
	})
}
