package jobs

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// The recent output of a command stays on its machine, and an overlord fetches it only while somebody watches. So
// it outlasts broken connections and restarts of overlords, slows no command, and costs an overlord one page of
// memory for each watcher.
const (
	recentEvery = 500 * time.Millisecond // between two pages of one watcher
	recentWait  = 5 * time.Second        // for the answers to one page
	recentFirst = 4 << 10                // bytes of each stream in a watcher's first round
	maxFetching = 8                      // pages that are fetched at a time, for all watchers
	maxProblem  = 200                    // bytes
)

var streamNames = [2]string{"stdout", "stderr"}

// recentReader sends one watcher the recent output of a job's machines.
type recentReader struct {
	fetch func(context.Context, map[string]session.Offsets, int) session.OutputsResult
	send  func(*apipb.Recent) error

	from map[string]session.Offsets // what the watcher has of each machine
	told map[string]string          // the last problem of each machine that it knows
}

func (r *Running) newRecentReader(send func(*apipb.CallEvent) error) *recentReader {
	return &recentReader{
		fetch: r.fetchRecent, from: make(map[string]session.Offsets), told: make(map[string]string),
		send: func(m *apipb.Recent) error { return send(&apipb.CallEvent{Event: &apipb.CallEvent_Recent{Recent: m}}) },
	}
}

// streamWithRecent is Stream for a watcher who wants the recent output too.
func streamWithRecent(ctx context.Context, r *Running, w StreamOptions, out eventSender) error {
	if w.now {
		keepAlive := func() error { return sendAccepted(r.Run.Plan.ID, r.Run.Watch(0).Counts, true, out) }
		if err := r.newRecentReader(out.Send).readRound(ctx, r.listPrinters(), recentFirst, keepAlive); err != nil {
			return err
		}
		return Stream(ctx, r, w, out)
	}
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	events := make(chan *apipb.CallEvent)
	reader := r.newRecentReader(func(ev *apipb.CallEvent) error {
		select {
		case events <- ev:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	wg.Go(func() {
		pause := func() error { return await.Sleep(ctx, recentEvery) }
		if w.live != nil && pause() != nil { // The order has only just left.
			return
		}
		for most := recentFirst; reader.readRound(ctx, r.listPrinters(), most, pause) == nil && pause() == nil; {
			most = session.MaxRecent
		}
	})
	w.recent = events
	return Stream(ctx, r, w, out)
}

// listPrinters returns the machines on which a command of the job may be running.
func (r *Running) listPrinters() (names []string) {
	if p := r.Run.Plan; !strings.HasPrefix(p.Order.Method, "command.") && p.Steps == nil || p.Order.Early(time.Now()) {
		return nil
	}
	for _, name := range r.Run.Plan.Machines() {
		if r.Run.Awaits(name) {
			names = append(names, name)
		}
	}
	return names
}

// readRound sends what is new on each machine, up to most bytes of a stream. Many machines get less each. It calls
// between after every page but the last.
func (rr *recentReader) readRound(ctx context.Context, names []string, most int, between func() error) error {
	const least = 256 // bytes: a few lines
	limit := min(most, max(least, session.MaxRecentPage/max(len(names), 1)))
	for len(names) > 0 {
		page := names[:min(len(names), session.MaxRecentMachines)]
		if err := rr.readPage(ctx, page, limit); err != nil {
			return err
		}
		if names = names[len(page):]; len(names) > 0 {
			if err := between(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (rr *recentReader) readPage(ctx context.Context, page []string, limit int) error {
	asked := make(map[string]session.Offsets, len(page))
	for _, name := range page {
		asked[name] = rr.from[name]
	}
	answers, problems := rr.fetch(ctx, asked, limit), make(map[string][]string)
	for _, name := range page {
		answer, from := answers[name], asked[name]
		if answer.Problem != "" && answer.Problem != rr.told[name] {
			rr.told[name], problems[answer.Problem] = answer.Problem, append(problems[answer.Problem], name)
		}
		for i, data := range answer.Data {
			at := answer.At[i]
			if len(data) == 0 || at < from[i] || at > math.MaxInt64 {
				continue
			}
			piece := &apipb.Recent{Machines: name, Stream: streamNames[i], Offset: at, Data: data}
			if err := rr.send(piece); err != nil {
				return err
			}
			from[i] = at + uint64(len(data))
			rr.from[name] = from
		}
	}
	for _, problem := range slices.Sorted(maps.Keys(problems)) {
		if err := rr.send(&apipb.Recent{Machines: target.Fold(problems[problem]), Problem: problem}); err != nil {
			return err
		}
	}
	return nil
}

// fetchRecent asks machines for their output, each by the way that its call took.
func (r *Running) fetchRecent(ctx context.Context, asked map[string]session.Offsets, limit int) session.OutputsResult {
	out := make(session.OutputsResult)
	if r.redactedBy.Load() == nil && r.jm.fetching.Acquire(ctx, 1) == nil {
		r.askByRoutes(ctx, asked, limit, out)
		r.jm.fetching.Release(1)
	}
	if r.redactedBy.Load() != nil { // That may have happened meanwhile.
		for name := range asked {
			out[name] = session.RecentOutput{Problem: "the job has been redacted"}
		}
	}
	return out
}

func (r *Running) askByRoutes(
	ctx context.Context, asked map[string]session.Offsets, limit int, out session.OutputsResult,
) {
	var mu sync.Mutex
	keep := func(name string, answer session.RecentOutput) {
		mu.Lock()
		defer mu.Unlock()
		if answer.Problem != "" || len(answer.Data[0])+len(answer.Data[1]) > 0 {
			answer.Problem = strings.ToValidUTF8(truncate.Line(answer.Problem, maxProblem), "?")
			out[name] = answer
		}
	}

	// A sub-overlord can be asked both for its own output and for that of its machines.
	type question struct {
		peer    string
		isBelow bool
	}
	questions := make(map[question]map[string]session.Offsets)
	for name, from := range asked {
		hop := r.Run.NextHop(name)
		q := question{hop, hop != name}
		if questions[q] == nil {
			questions[q] = make(map[string]session.Offsets)
		}
		questions[q][name] = from
	}

	id := r.Run.Plan.Order.Job.String()
	subquery.AskEach(ctx, recentWait, maps.Keys(questions), func(ctx context.Context, q question) {
		if !q.isBelow {
			var answer session.RecentOutput
			args := session.OutputArgs{Job: id, From: asked[q.peer], Limit: limit}
			if why := r.jm.askPeer(ctx, q.peer, session.MethodOutput, args, &answer); why != "" {
				answer = session.RecentOutput{Problem: "the agent " + why}
			}
			keep(q.peer, withinLimit(answer, limit))
			return
		}

		var answers session.OutputsResult
		args := session.OutputsArgs{Job: id, Machines: questions[q], Limit: limit}
		why := r.jm.askPeer(ctx, q.peer, session.MethodOutputs, args, &answers)
		for name := range args.Machines { // A sub-overlord is not heard about other machines.
			if why != "" {
				keep(name, session.RecentOutput{Problem: "overlord/" + q.peer + " " + why})
			} else {
				keep(name, withinLimit(answers[name], limit))
			}
		}
	})
}

// withinLimit refuses an answer that has more than was asked for.
func withinLimit(answer session.RecentOutput, limit int) session.RecentOutput {
	if max(len(answer.Data[0]), len(answer.Data[1])) > limit {
		return session.RecentOutput{Problem: "the response is too long"}
	}
	return answer
}

// askPeer calls a method of a peer's session. If that fails, it returns the reason as the rest of a sentence.
func (jm *Manager) askPeer(ctx context.Context, peer, method string, args, answer any) (why string) {
	switch subquery.OutcomeOf(subquery.Ask(ctx, jm.Core, peer, method, args, answer)) {
	case subquery.Answered:
		return ""
	case subquery.Offline:
		return "is offline"
	}
	return "is not responding"
}

// OutputsForParent answers session.outputs.
func (jm *Manager) OutputsForParent(ctx context.Context, raw []byte) (session.OutputsResult, error) {
	var in session.OutputsArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	id, err := call.ParseJobID(in.Job)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	n := len(in.Machines)
	if n > session.MaxRecentMachines || in.Limit < 0 || in.Limit > session.MaxRecentPage/max(n, 1) {
		return nil, call.Errorf(call.Invalid, "the request for %d bytes of output from each of %d machines exceeds "+
			"the limit", in.Limit, n)
	}
	out := make(session.OutputsResult)
	for _, r := range jm.Table.Of(id) {
		asked := maps.Clone(in.Machines)
		maps.DeleteFunc(asked, func(name string, _ session.Offsets) bool { return !r.Run.Awaits(name) })
		if r.Run.Plan.Part {
			maps.Copy(out, r.fetchRecent(ctx, asked, in.Limit))
		}
	}
	return out, nil
}
