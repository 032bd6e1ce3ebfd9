//go:build system && bench

package systemtest_test

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/client"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
	"dominion/internal/pki"
	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
)

func median(values []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// TestBudgetsSearch: 100,000 jobs over 1,000 machines; one in a hundred names a range.
func TestBudgetsSearch(t *testing.T) {
	targets := make([]string, 100_000)
	for i := range targets {
		if targets[i] = fmt.Sprint("web", 1+i*7919%1000); i%100 == 0 {
			targets[i] = fmt.Sprintf("web[%d-%d]", 1+i/100%980, 21+i/100%980)
		}
	}
	for name, url := range map[string]string{"SQLite": "", "PostgreSQL": pgtest.New(t).Database()} {
		s := startSite(t, program.Today(t), 0, "--store="+url)
		s.overlord.stop()
		dir, err := pki.OpenDir(s.state)
		if err != nil {
			t.Fatal(err)
		}
		key, err := dir.LoadOrCreateLogKey("log.key")
		db, openErr := store.Open(t.Context(), cmp.Or(url, filepath.Join(s.state, "store.db")), store.Options{Overlord: "overlord", LogKey: key})
		if err := errors.Join(err, openErr, dir.Close()); err != nil {
			t.Fatal(err)
		}
		storetest.AddHistory(t, db, targets)
		if err := errors.Join(db.IndexLog(t.Context()), db.Close()); err != nil {
			t.Fatal(err)
		}
		s.up()
		for line, rows := range map[string]int{"job list web7": 51, "audit list --machine web7": 50, "job list web1001": 1} {
			var took []time.Duration
			for range 9 {
				began := time.Now()
				if got := strings.Count(s.root.do(line).out.String(), "\n"); got != rows {
					t.Fatalf("%s prints %d lines; want %d", line, got, rows)
				}
				took = append(took, time.Since(began))
			}
			within(t, fmt.Sprintf("%s, 100,000 jobs, %s, median of 9", line, name), median(took), 300*time.Millisecond)
		}
		s.overlord.stop()
	}
}

// cpu returns the processor time of some daemons so far.
func cpu(t *testing.T, daemons []*daemon) (sum time.Duration) {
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

// TestBudgetsOrderCost compares the release, which keeps no readable line, with today. They take turns.
func TestBudgetsOrderCost(t *testing.T) {
	const orders, rounds = 100, 31
	var sites [2]*site
	var daemons [2][]*daemon
	for i, binary := range []string{program.Released(t), program.Today(t)} {
		sites[i] = startSite(t, binary, 0)
		daemons[i] = []*daemon{sites[i].overlord, sites[i].minion("m01")}
		sites[i].await(1)
	}
	var cost [2][]time.Duration
	for round := range 2 * rounds {
		i := round % 2
		c, _ := sites[i].conn.Target("m01", client.Options{})
		before := cpu(t, daemons[i])
		for range orders {
			job, err := c.Call(t.Context(), "command.run", map[string]any{"argv": []string{"echo", "hello there"}})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := job.ByMachine(); err != nil || got["m01"].Code != call.OK {
				t.Fatal(got, err)
			}
			job.Close()
		}
		cost[i] = append(cost[i], (cpu(t, daemons[i])-before)/orders)
	}
	before, after := median(cost[0]), median(cost[1])
	what := fmt.Sprint("CPU of an order, overlord and agent, against the release's ", before.Round(time.Microsecond))
	budget.CheckMissed(t, what, float64(after)/float64(before), 1.05, 1.29, "x")
}

// installed returns a copy of a program, as users have it. The linker's own file starts more slowly while it is cached.
func installed(t *testing.T, binary string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "dominion")
	if out, err := exec.CommandContext(t.Context(), "cp", binary, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return to
}

// TestBudgetsCall measures one command from start to end, in turns with the release.
func TestBudgetsCall(t *testing.T) {
	const rounds = 101
	var sites [2]*site
	for i, binary := range []string{program.Released(t), program.Today(t)} {
		sites[i] = startSite(t, installed(t, binary), 1)
	}
	var took [2][]time.Duration
	for round := range 2 * rounds {
		began := time.Now()
		sites[round%2].root.do("call m01 test.ping")
		took[round%2] = append(took[round%2], time.Since(began))
	}
	before, after := median(took[0]), median(took[1])
	what := fmt.Sprintf("dominion call m01 test.ping: %.3f of the release's %s", float64(after)/float64(before), before.Round(time.Microsecond))
	budget.CheckTime(t, what, after.Seconds()*1000, 15, 15.7, "ms")
}
