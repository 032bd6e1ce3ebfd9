package routes

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/wire/session"
)

func (s *site) setLabels(set label.Set, machines ...string) {
	s.t.Helper()
	must(s.Storage.ChangeLabels(s.t.Context(), "operator/alice", []storage.LabelChange{{Machines: machines, Set: set}}, false))
}

func (s *site) resolveLive(target string) *apipb.ResolveResponse {
	return must(s.ResolveByMap(mapchoice.With(s.t.Context(), mapchoice.Live), &apipb.ResolveRequest{Target: target}))
}

func measureHeap() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// newLabelledSite has machines with five labels each, of which one is unique.
func newLabelledSite(t *testing.T, name string, count int) *site {
	s := newSite(t, name)
	var names []string
	var changes []storage.LabelChange
	for i := range count {
		machine := fmt.Sprintf("%s-web%05d.example.org", name, i)
		names = append(names, machine)
		changes = append(changes, storage.LabelChange{Machines: []string{machine}, Set: label.Set{
			"env": []string{"prod", "test"}[i%2], "rack": fmt.Sprint("rack", i/40), "role": "frontend", "team": "platform",
			"serial": fmt.Sprintf("SN-%s-%08d", name, i),
		}})
	}
	s.Fleet.Load(names, nil)
	must(s.Storage.ChangeLabels(t.Context(), "operator/alice", changes, false))
	s.targets.Records.CheckVersion()
	return s
}

func TestRecordsCostLittleMemoryAndAChangeMovesOnlyItself(t *testing.T) {
	const bytesForEach = 100e6 / 95_000 / 2 // The garbage collector lets the heap grow to twice the live bytes.
	sites, each := night.Or(2, 10), night.Or(2500, 9500)
	top := newSite(t, "top")
	var last *site
	var links []*uplink
	for i := range sites {
		last = newLabelledSite(t, fmt.Sprint("site", i), each)
		links = append(links, top.joinPeer(last.Config.Name, peer{key: must(pki.NewKey()), sub: last.answer}))
	}
	must(top.summary())

	before := measureHeap()
	for _, via := range top.Directory.Last().ListSites() {
		wantLines(t, "silent", top.targets.Records.Refresh(t.Context(), []string{via}))
	}
	check(t, top.settleDirectory(t.Context()))
	grown := measureHeap() - before
	t.Logf("the records of %d machines take %d bytes", sites*each, grown)
	if float64(grown) > bytesForEach*float64(sites*each) {
		t.Errorf("want at most %.0f bytes for each machine", bytesForEach)
	}

	link := links[len(links)-1]
	sent := link.bytes.Load()
	changed := last.Fleet.Names()[1]
	last.setLabels(label.Set{"env": "prod"}, changed)
	wantLines(t, "silent", top.targets.Records.Refresh(t.Context(), []string{last.Config.Name}))
	labels, _ := top.Directory.Last().ListWords(last.Config.Name).FindLabels(changed)
	sent = link.bytes.Load() - sent
	t.Logf("one changed label moves %d bytes", sent)
	if labels["env"] != "prod" || labels["role"] != "frontend" || sent > 2000 {
		t.Errorf("the top has %v; want env=prod beside the other labels, for at most 2000 bytes", labels)
	}

	top.setLiveGroup("prod", "*", `labels.env == "prod"`)
	if got := top.resolveLive("@prod").Count; int(got) != sites*each/2+1 {
		t.Errorf("@prod has %d machines; want half of them, and the changed one", got)
	}
}

func TestTargetAsksForRecordsOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := newSite(t, "top"), newSite(t, "mid")
		var groupQuestions, recordQuestions atomic.Int32
		top.join("mid", func(ctx context.Context, method string, args []byte) (any, error) {
			switch method {
			case session.MethodGroups:
				groupQuestions.Add(1)
			case session.MethodDirectory:
				recordQuestions.Add(1)
			}
			return mid.answer(ctx, method, args)
		}, nil)
		mid.join("db1", nil, nil)
		mid.join("db2", nil, nil)
		top.setLiveGroup("prod", "*", `labels.env == "prod"`)
		must(top.summary())

		for _, step := range []struct {
			change          func()
			target, want    string
			groups, records int32
		}{
			{func() { mid.setLabels(label.Set{"env": "prod"}, "db1") }, "db*", "db[1,2]", 0, 0},
			{func() {}, "db*!@prod", "db2", 1, 1},
			{func() {}, "db*!@prod", "db2", 1, 0},
			{func() { mid.setLabels(label.Set{"env": "prod"}, "db2") }, "@prod", "db[1,2]", 1, 1},
			{func() { coretest.SetGroup(t, mid.Core, "spare", "db2") }, "@prod!@spare", "db1", 1, 1},
		} {
			step.change()
			got := top.resolveLive(step.target)
			groups, records := groupQuestions.Swap(0), recordQuestions.Swap(0)
			isFirst := step.want == "db2" && step.records == 1 // Without records, the condition goes down too.
			if isFirst {
				groups--
			}
			if got.Names != step.want || groups != step.groups || records != step.records {
				t.Errorf("%s = %q after %d questions for groups and %d for records; want %q, %d and %d",
					step.target, got.Names, groups, records, step.want, step.groups, step.records)
			}
		}
	})
}

func TestSecondRouteOnlyExcludesAMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, east, west := newSite(t, "top"), newSite(t, "east"), newSite(t, "west")
		top.join("east", east.answer, nil)
		top.join("west", west.answer, nil)
		for _, name := range []string{"db1", "db2", "db3"} {
			shared := peer{key: must(pki.NewKey())}
			east.joinPeer(name, shared)
			west.joinPeer(name, shared)
		}
		east.setLabels(label.Set{"env": "prod"}, "db1") // Orders take the route through east.
		west.setLabels(label.Set{"env": "prod"}, "db2")
		coretest.SetGroup(t, east.Core, "spare", "db1")
		coretest.SetGroup(t, west.Core, "spare", "db2")
		top.setLiveGroup("prod", "*", `labels.env == "prod"`)
		must(top.summary())

		if got := top.resolveLive("db*!@prod"); got.Names != "" || got.Unjudged != "db[2,3]" {
			t.Errorf("without the records of west: in %q, undecided %q; want none and db[2,3]", got.Names, got.Unjudged)
		}

		top.fetchRecords()
		wanted := map[string]string{"@prod": "db1", "db*!@prod": "db3", "@spare": "db1", "db*!@spare": "db3"}
		for target, want := range wanted {
			if got := top.resolveLive(target).Names; got != want {
				t.Errorf("%s = %q, want %q", target, got, want)
			}
		}
	})
}
