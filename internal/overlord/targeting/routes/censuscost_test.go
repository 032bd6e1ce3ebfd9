package routes

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/internal/wire/session"
)

// answerWithCensus answers like a sub-overlord whose machines are all connected.
func answerWithCensus(first, count int) answerer {
	c := &census{classOf: make([]int, count), classes: []session.MapClass{{Alive: true, Version: "1"}}}
	for i := range count {
		c.names = append(c.names, fmt.Sprintf("m%06d", first+i))
	}
	return func(_ context.Context, _ string, args []byte) (any, error) {
		var ask session.MapArgs
		err := json.Unmarshal(args, &ask)
		return session.MapResult{Census: c.encode(ask.Known), Detailed: true}, err
	}
}

func TestCensusOfTheTreeAllocatesLittleForEachMachine(t *testing.T) {
	const subs, each = 5, 2000
	top := newSite(t, "top")
	for i := range subs {
		top.join(fmt.Sprint("site", i), answerWithCensus(i*each, each), nil)
	}

	allocations := testing.AllocsPerRun(3, func() {
		got := must(top.CountMachines(t.Context(), &apipb.CensusRequest{Delegate: new(true)}))
		if got.Summary.Below != subs*each {
			t.Fatalf("the census counts %d machines below; want %d", got.Summary.Below, subs*each)
		}
	})
	if limit := subs * each / 2; int(allocations) > limit {
		t.Errorf("a census of %d machines allocates %.0f times; want at most %d", subs*each, allocations, limit)
	}
}

func TestIdleTreeIsSurveyedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var surveys atomic.Int64
		top, answer := newSite(t, "top"), answerWithCensus(0, 10)
		top.join("site", func(ctx context.Context, method string, args []byte) (any, error) {
			surveys.Add(1)
			return answer(ctx, method, args)
		}, nil)
		top.surveys.ofTree.Wake()

		ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute+time.Second)
		defer stop()
		top.RunTasks(ctx, top.surveys.ofTree, top.surveys.ofNews)
		if known := top.Directory.Last().ListBelow("site").Len(); surveys.Load() != 1 || known != 10 {
			t.Errorf("%d surveys, %d machines; want 1 and 10", surveys.Load(), known)
		}
	})
}
