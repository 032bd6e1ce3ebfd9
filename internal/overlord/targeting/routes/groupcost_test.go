package routes

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
)

const costlyGroups = 20

// newSiteWithGroups has machines with different facts, which are in all dynamic groups.
func newSiteWithGroups(t *testing.T, machines int) *site {
	t.Helper()
	s := newSite(t, "top")
	check(t, s.Storage.DB.Update(t.Context(), func(tx *store.Tx) (err error) {
		for i := range machines {
			name := fmt.Sprint("m", i)
			s.Fleet.Enrolled(name)
			facts := fmt.Appendf(nil, `{"hostname":%q,"cpu":{"count":2},"memory_gb":%d,"kernel":"%0500d"}`, name, 64+i%4, i)
			err = errors.Join(err, tx.PutMinion(t.Context(), store.Minion{Name: name, Facts: facts}))
		}
		return err
	}))
	for i := range costlyGroups {
		s.setLiveGroup(fmt.Sprint("g", i), "*", fmt.Sprint("facts.memory_gb > ", i))
	}
	return s
}

func (s *site) listAllGroups() {
	groups := must(s.targets.Groups(s.t.Context(), new(apipb.GroupsRequest))).Groups
	if len(groups) != costlyGroups || int(groups[0].Count) != len(s.Fleet.Names()) {
		s.t.Fatalf("the groups are %v", groups)
	}
}

func (s *site) selectByFacts(expr string) []string {
	q := targets.QueryOf(&apipb.ResolveRequest{Target: expr, Where: "facts.memory_gb > 0"})
	return must(s.targets.Select(s.t.Context(), q, 0)).Names
}

func TestGroupsAndConditionsAllocateLittleForEachFurtherMachine(t *testing.T) {
	const further = 1000
	small, large := newSiteWithGroups(t, 600), newSiteWithGroups(t, 600+further)
	for name, c := range map[string]struct {
		limit float64
		work  func(*site)
	}{
		"group list": {0.2, (*site).listAllGroups},
		"machines show": {0.2, func(s *site) {
			must(s.Machines(t.Context(), []string{"m1"}, true, false))
			s.listAllGroups()
		}},
		"label set, and the next list": {0.2, func(s *site) {
			set := label.Set{"env": fmt.Sprint(s.Storage.Labels.Version())}
			changes := []storage.LabelChange{{Machines: []string{"m1"}, Set: set}}
			must(s.Storage.ChangeLabels(t.Context(), "operator/alice", changes, false))
			s.listAllGroups()
		}},
		"a condition for one machine": {0.2, func(s *site) { wantLines(t, "m1", s.selectByFacts("m1"), "m1") }},
		"a condition for all":         {12, func(s *site) { wantLines(t, "*", s.selectByFacts("*"), s.Fleet.Names()...) }},
		"the console's census": {25, func(s *site) {
			must(s.CountMachines(t.Context(), &apipb.CensusRequest{Delegate: new(true), Groups: true}))
		}},
	} {
		count := func(s *site) float64 { return testing.AllocsPerRun(3, func() { c.work(s) }) }
		each := (count(large) - count(small)) / further
		if each > c.limit {
			t.Errorf("%s allocates %.1f times for each further machine; want at most %.1f", name, each, c.limit)
		}
	}
}

func TestKeptMembersTakeLittleMemory(t *testing.T) {
	readHeap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // This one empties the pools.
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	measure := func(machines int) int {
		s := newSiteWithGroups(t, machines)
		defer runtime.KeepAlive(s)
		s.Directory.Now()
		before := readHeap()
		s.listAllGroups()
		return readHeap() - before
	}

	each := (measure(1600) - measure(600)) / 1000 / costlyGroups
	if each > 48 {
		t.Errorf("each member of a group takes %d bytes; want at most 48", each)
	}
}
