//go:build system && bench

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/oldsite"
	"dominion/internal/testing/fleettest/program"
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
	s.root.run("import", "func", dir, "--groups", file).exits(3) // The site has a machine with an invalid name.
	took := time.Since(began)
	if got := strings.Count(s.root.do("group list").out.String(), "\n"); got != n+1 {
		s.t.Fatalf("group list prints %d lines; want a heading and %d groups", got, n)
	}
	return took
}

// eachStore runs a subtest with an overlord on each kind of store. url is empty for SQLite.
func eachStore(t *testing.T, measure func(s *site, engine, url string)) {
	for _, engine := range []string{"SQLite", "PostgreSQL"} {
		t.Run(engine, func(t *testing.T) {
			url := ""
			if engine == "PostgreSQL" {
				url = pgtest.New(t).Database()
			}
			s := startSite(t, program.Today(t), 0, "--store="+url)
			measure(s, engine, url)
			s.overlord.stop()
		})
	}
}

func TestBenchGroups(t *testing.T) {
	const changes = 50
	groups, old := budget.Size(10_000, 100), t.TempDir()
	many := budget.FormatCount(groups) + " groups"
	oldsite.New(t, old)
	small := startSite(t, program.Today(t), 0)
	small.importGroups(old, 10)

	eachStore(t, func(large *site, engine, url string) {
		t := large.t
		took := large.importGroups(old, groups)
		budget.Overlord.Time(t, "import of "+many+", "+engine+" (once)", took, 10*time.Second)
		if url != "" { // The overlord's CPU would leave out that of the server.
			return
		}

		cost := budget.Alternate(7, 2, func(way int) time.Duration {
			s := []*site{large, small}[way]
			before := cpu(t, s.overlord)
			for i := range changes {
				change := &apipb.SetGroupRequest{Name: "g1", Members: fmt.Sprint("web", i)}
				_, err := s.conn.Fleet.SetGroup(t.Context(), change)
				noError(t, err)
			}
			return (cpu(t, s.overlord) - before) / changes
		})
		budget.Itself.Compare(t, "CPU of `group set` among "+many, cost[0], "among 10", cost[1], 2)
	})
}
