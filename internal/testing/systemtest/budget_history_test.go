//go:build system && bench

package systemtest_test

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/client"
	"dominion/internal/store"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/trust/pki"
)

func TestBenchSearch(t *testing.T) { measureSearch(t, 10_000, 100) }
func TestScaleSearch(t *testing.T) { measureSearch(t, 100_000, 1000) }

// measureSearch spreads jobs over machines. One job in a hundred names a range.
func measureSearch(t *testing.T, jobs, machines int) {
	jobs, machines = budget.Size(jobs, 600), budget.Size(machines, 10)
	targets := make([]string, jobs)
	for i := range targets {
		targets[i] = fmt.Sprint("web", 1+i*7919%machines)
		if i%100 == 0 {
			targets[i] = fmt.Sprintf("web[%d-%d]", 1+i/100%980, 21+i/100%980)
		}
	}

	eachStore(t, func(s *site, engine, url string) {
		t := s.t
		s.overlord.stop()
		dir, err := pki.OpenDir(s.state)
		if err != nil {
			t.Fatal(err)
		}
		key, err := dir.LoadOrCreateLogKey("log.key")
		place := cmp.Or(url, filepath.Join(s.state, "store.db"))
		db, openErr := store.Open(t.Context(), place, store.Options{Overlord: "overlord", LogKey: key})
		if err := errors.Join(err, openErr, dir.Close()); err != nil {
			t.Fatal(err)
		}
		storetest.AddHistory(t, db, targets)
		if err := errors.Join(db.IndexLog(t.Context()), db.Close()); err != nil {
			t.Fatal(err)
		}
		s.up()

		var slowest time.Duration
		searches := map[string]int{"job list web7": 51, "audit list --machine web7": 50, "job list web1001": 1}
		for line, rows := range searches {
			slowest = max(slowest, budget.Repeat(5, func() time.Duration {
				search := s.root.do(line)
				if got := strings.Count(search.out.String(), "\n"); got != rows {
					t.Fatalf("%s prints %d lines; want %d", line, got, rows)
				}
				return search.took
			}))
		}
		what := fmt.Sprintf("slowest of three searches for a machine in %s jobs, %s", budget.FormatCount(jobs), engine)
		budget.Overlord.Time(t, what, slowest, 300*time.Millisecond)
	})
}

// cpu returns the processor time of some daemons so far.
func cpu(t *testing.T, daemons ...*daemon) (sum time.Duration) {
	t.Helper()
	for _, d := range daemons {
		var used unix.Timespec
		if err := unix.ClockGettime(int32(^d.pid()<<3|2), &used); err != nil { // as clock_getcpuclockid(3)
			t.Fatal(err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum
}

// installed returns a copy of a program, as users have it. The linker's own file starts more slowly.
func installed(t *testing.T, binary string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "dominion")
	if out, err := exec.CommandContext(t.Context(), "cp", binary, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return to
}

func TestBenchCallBesideLastRelease(t *testing.T) {
	const orders = 40
	sites, agents := startBesideLastRelease(t)

	took := budget.Alternate(41, 2, func(i int) time.Duration { return sites[i].root.do("call m01 test.ping").took })
	budget.Overlord.Time(t, "`call m01 test.ping` as root, to a real agent", took[0], 15*time.Millisecond)
	budget.Itself.Compare(t, "`call m01 test.ping`", took[0], lastRelease, took[1], budget.NoGoal)

	cost := budget.Alternate(11, 2, func(i int) time.Duration {
		c, err := sites[i].conn.Target("m01", client.Options{})
		noError(t, err)
		before := cpu(t, sites[i].overlord, agents[i])
		for range orders {
			job, err := c.Call(t.Context(), "command.run", map[string]any{"argv": []string{"echo", "hello there"}})
			noError(t, err)
			if got, err := job.ByMachine(); err != nil || got["m01"].Code != call.OK {
				t.Fatal(got, err)
			}
			job.Close()
		}
		return (cpu(t, sites[i].overlord, agents[i]) - before) / orders
	})
	budget.Itself.Compare(t, "CPU of an order, overlord and agent", cost[0], lastRelease, cost[1], noSlower)
}
