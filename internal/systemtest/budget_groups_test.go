//go:build system && bench

package systemtest_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/oldsite"
	"dominion/internal/fleettest/program"
	"dominion/internal/store/pgtest"
)

// importGroups imports n groups from the old Func site in dir, and returns how long that took.
func (s *site) importGroups(dir string, n int) time.Duration {
	s.t.Helper()
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "[g%d]\nhost = web0%d.example.org,db%d.example.org\n", i, 1+i%3, 1+i%2)
	}
	file := s.write("groups", text.String())
	began := time.Now()
	s.root.do("import func", dir, "--groups", file)
	took := time.Since(began)
	if got := strings.Count(s.root.do("group list").out.String(), "\n"); got != n+1 {
		s.t.Fatalf("group list prints %d lines; want a heading and %d groups", got, n)
	}
	return took
}

// TestBudgetsGroups: an import is quick, and a change costs the same among few groups and among many.
func TestBudgetsGroups(t *testing.T) {
	const changes, rounds = 100, 11
	old := t.TempDir()
	oldsite.New(t, old)
	for _, url := range []string{"", pgtest.New(t).Database()} {
		s := startSite(t, program.Today(t), 0, "--store="+url)
		engine, _, _ := strings.Cut(cmp.Or(url, "sqlite"), ":")
		budget.CheckTime(t, "import func with 10,000 groups, "+engine, s.importGroups(old, 10_000).Seconds(), 10, 0, "s")
		s.overlord.stop()
	}
	var sites [2]*site
	for i, n := range []int{10, 5000} {
		sites[i] = startSite(t, program.Today(t), 0)
		sites[i].importGroups(old, n)
	}
	var cost [2][]time.Duration
	for round := range 2 * rounds {
		s := sites[round%2]
		before := cpu(t, []*daemon{s.overlord})
		for i := range changes {
			if _, err := s.conn.Fleet.SetGroup(t.Context(), connect.NewRequest(&apipb.SetGroupRequest{Name: "g1", Members: fmt.Sprint("web", i)})); err != nil {
				t.Fatal(err)
			}
		}
		cost[round%2] = append(cost[round%2], (cpu(t, []*daemon{s.overlord})-before)/changes)
	}
	within(t, "overlord's CPU for group set among 5,000 groups; twice that among 10", median(cost[1]), 2*median(cost[0]))
}
