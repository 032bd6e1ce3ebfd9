package scheduler

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
)

func TestPlanDependsOnlyOnItsArguments(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		freeze := time.Now().Add(time.Hour)
		coretest.WriteFile(t, s.Core, statedir.Policy, fmt.Sprintf(
			"- {operators: ann, methods: '*', targets: '*', when: 'now < timestamp(%q)'}", freeze.Format(time.RFC3339)))
		s.must(s.Access.LoadPolicy())
		first := s.readPlan()

		s.Fleet.Forget("m2")
		s.pausePing()
		time.Sleep(day)

		describe := func(p *plan) string {
			e := p.entries[0]
			return fmt.Sprintf("runs on %q, may run on %q, %d skip it", e.Machines, e.MayRun, len(p.skips["ping"]))
		}
		const unchanged = `runs on "m[1,2]", may run on "", 0 skip it`
		for name, tt := range map[string]struct {
			edit func(*view)
			want string
		}{
			"the same view": {func(*view) {}, unchanged},
			"in a freeze":   {func(v *view) { v.Time = freeze }, `runs on "", may run on "m[1,2]", 2 skip it`},
			"with a clone":  {func(v *view) { v.Cloned = []string{"m2"} }, `runs on "m1", may run on "m2", 1 skip it`},
			"a new machine": {
				func(v *view) { v.Members = []string{"m1", "m2", "m5", "x"} }, `runs on "m[1-2,5]", may run on "", 0 skip it`,
			},
		} {
			v := first.view
			v.View = new(*v.View)
			tt.edit(&v)
			if got := describe(makePlan(first.versions, v)); got != tt.want {
				t.Errorf("%s: %s; want %s", name, got, tt.want)
			}
			if got := describe(first); got != unchanged {
				t.Errorf("%s: the first plan has become: %s", name, got)
			}
		}
	})
}

func TestPlanReadsNoClock(t *testing.T) {
	clock := regexp.MustCompile(`\btime\.(Now|Since|Until)\b|\.TrustedTime\b`)
	files, err := filepath.Glob("plan*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}

	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if found := clock.Find(text); found != nil && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s uses %s; take the time from the view, or from the caller", file, found)
		}
	}
}

func TestNoTransitionRevivesAVersion(t *testing.T) {
	for _, from := range []string{revoked, restored, ended, stopped, replaced, withdrawn} {
		for _, to := range []string{active, paused, lapsed} {
			if e := (entry{state: state{State: from}}); e.moveTo(to) || e.State != from {
				t.Errorf("a version went from %s to %s", from, to)
			}
		}
	}
}
