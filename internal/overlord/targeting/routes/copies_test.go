package routes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/await"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// answerWithCopies is answer for a site that takes copies. It counts the calls.
func (s *site) answerWithCopies(calls *atomic.Int32) answerer {
	s.Parent = &core.Parent{Name: "top"} // It has no agent, so the site cannot ask anything.
	return func(ctx context.Context, method string, args []byte) (any, error) {
		calls.Add(1)
		if method == session.MethodLimits {
			return s.targets.Records.Part().FromParent[1].Answer(context.WithoutCancel(ctx), nil, args)
		}
		return s.answer(ctx, method, args)
	}
}

func TestCopiesMoveOnlyAChangeAndNothingWhileIdle(t *testing.T) {
	count, each := night.Or(2, 5), night.Or(2500, 19_000)
	top := newSite(t, "top")
	var sites []*site
	var links []*uplink
	var calls atomic.Int32
	for i := range count {
		s := newLabelledSite(t, fmt.Sprint("site", i), each)
		sites = append(sites, s)
		links = append(links, top.joinPeer(s.Config.Name, peer{key: must(pki.NewKey()), sub: s.answerWithCopies(&calls)}))
		top.setLabels(label.Set{"owner": "shop"}, s.Fleet.Names()...)
	}
	must(top.summary())
	top.setLiveGroup("held", "*", `"hold" in labels`)
	records, paths := top.targets.Records, top.Directory.Last().ListSites()
	wantLines(t, "silent", records.Refresh(t.Context(), paths))
	countBytes := func() (sum int64) {
		for _, link := range links {
			sum += link.bytes.Load()
		}
		return sum
	}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { records.Part().Run(ctx) })
	for _, task := range records.Part().Tasks {
		running.Go(func() {
			for await.Sleep(ctx, 10*time.Millisecond) == nil {
				_ = task.Do(ctx) // It fails when the test ends.
			}
		})
	}
	before := countBytes()
	for _, s := range sites {
		wait.Until(t, s.Config.Name+" has its copy", func() bool { return s.Directory.Last().Copy != nil })
	}
	t.Logf("the first copies of %d machines move %d bytes", count*each, countBytes()-before)

	before = countBytes()
	began, changed := time.Now(), sites[0].Fleet.Names()[1]
	top.setLabels(label.Set{"hold": "yes"}, changed)
	wait.Until(t, "the site has confirmed the label", func() bool {
		unconfirmed := records.AwaitConfirmation(ctx, paths)
		return len(unconfirmed) == 0 && sites[0].Directory.Last().FindLabelsAbove(changed)["hold"] != ""
	})
	sent := countBytes() - before
	t.Logf("one changed label moves %d bytes, and is confirmed after %v", sent, time.Since(began))
	if sent == 0 || sent > 10_000 {
		t.Errorf("want 1 to 10,000 bytes")
	}

	calls.Store(0)
	time.Sleep(1100 * time.Millisecond) // Each task runs at least once.
	if got := sites[0].resolveLive("*!@held").Count; int(got) != each-1 {
		t.Errorf("the site finds %d machines outside the top's group; want all but one", got)
	}
	if n := calls.Load(); n > 0 {
		t.Errorf("an idle top has made %d calls", n)
	}
}
