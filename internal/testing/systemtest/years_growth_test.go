//go:build system

package systemtest_test

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"dominion/internal/testing/fleettest/wait"
)

// growth is what was measured each week, by name.
type growth map[string][]float64

// slope says that a series still grows: from its second half on, when what has a limit has
// come to it, even its last quarter's least is more than the most until then, by more than a
// tenth and a little.
func slope(series []float64, little float64) bool {
	n := len(series)
	if n < 4 {
		return false
	}
	return above(slices.Min(series[n-max(1, n/8):]), baseline(series, n), little)
}

// baseline returns the early values, with which slope compares the last ones of so many weeks.
func baseline(series []float64, weeks int) []float64 {
	return series[:min(len(series), weeks/2+max(1, weeks/8))]
}

func above(value float64, before []float64, little float64) bool {
	return len(before) > 0 && value > slices.Max(before)*1.1+little
}

// little is by how much more a series may have without growing.
func little(name string) float64 {
	switch {
	case strings.HasSuffix(name, "heap in MB"):
		return 4
	case strings.HasSuffix(name, "memory in MB"): // with garbage
		return 24
	case strings.HasPrefix(name, "rows"): // a clock that is set has all machines renew
		return 100
	}
	return 20 // files, goroutines
}

// check fails the test for each series that still grows.
func (g growth) check(t *testing.T) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(g)) {
		t.Logf("%s: %v", name, g[name])
		if slope(g[name], little(name)) {
			t.Errorf("%s: it grows and grows", name)
		}
	}
}

func TestFleetSlope(t *testing.T) {
	line := func(from, to float64) (out []float64) {
		for i := range 40 {
			out = append(out, from+(to-from)*float64(i)/40)
		}
		return out
	}
	for _, tt := range []struct {
		name   string
		series []float64
		want   bool
	}{
		{"it grows", line(0, 1000), true},
		{"it grows slowly on much", line(1000, 1900), true},
		{"it levels off", append(line(0, 1000)[:20], line(500, 500)[:20]...), false},
		{"it shrinks", line(1000, 0), false},
		{"a little", line(5, 20), false},
	} {
		if got := slope(tt.series, 20); got != tt.want {
			t.Errorf("slope when %s = %t; want %t", tt.name, got, tt.want)
		}
	}
}

// measure adds what this week has. Work that is under way may need much for a moment: then it
// is awaited.
func (y *lasting) measure(g growth, weeks int) {
	y.t.Helper()
	least := y.has()
	more := func() bool {
		for name, value := range least {
			if above(value, baseline(g[name], weeks), little(name)) {
				return true
			}
		}
		return false
	}
	for late := time.Now().Add(wait.Patience); more() && time.Now().Before(late); time.Sleep(100 * time.Millisecond) {
		for name, value := range y.has() {
			least[name] = min(least[name], value)
		}
	}
	for name, value := range least {
		g[name] = append(g[name], value)
	}
}

// has returns what an overlord, a machine and a sub-overlord have now.
func (y *lasting) has() map[string]float64 {
	y.t.Helper()
	now := make(map[string]float64)
	process := func(name string, pid int) {
		now[name+" memory in MB"] = float64(memory(y.t, pid, "RssAnon") >> 20)
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		if err != nil {
			y.t.Fatal(err)
		}
		now[name+" open files"] = float64(len(files))
	}
	overlord := func(name string, s *site) {
		process(name, s.overlord.pid())
		now[name+" goroutines"] = s.metric("go_goroutines")
		now[name+" heap in MB"] = math.Round(s.metric("go_memstats_next_gc_bytes") / (1 << 20)) // twice what was live at the last collection
		now[name+" files"] = float64(filesBelow(y.t, s.state))
	}
	overlord("overlord", y.hosts[y.active])
	process("machine", y.machines["m01"].pid())
	now["machine files"] = float64(filesBelow(y.t, filepath.Join(y.hosts[0].dir, "m01")))
	if !y.low.overlord.hasEnded() {
		overlord("sub-overlord", y.low)
	}
	for table, rows := range y.rows() {
		now["rows of "+table] = rows
	}
	return now
}

func filesBelow(t *testing.T, dir string) (n int) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, _ os.DirEntry, err error) error {
		if err == nil { // else it was removed meanwhile
			n++
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// tables are those of the store. The hashes of the audit log stay for ever.
var tables = []string{
	"meta", "checkpoints", "jobs", "results", "minions", "certs", "pending", "tokens", "token_uses", "revocations", "cluster_versions", "cluster_key",
	"records WHERE length(leaf) > 0", "stops_rows", "health_rows", "unsent_rows", "owed_rows", "own_cert_rows",
}

func (y *lasting) rows() map[string]float64 {
	y.t.Helper()
	var counts []string
	for _, table := range tables {
		counts = append(counts, "(SELECT count(*) FROM "+table+")")
	}
	out := make(map[string]float64)
	for i, text := range strings.Split(strings.TrimSpace(y.database("SELECT "+strings.Join(counts, " || '|' || "))), "|") {
		n, err := strconv.ParseFloat(text, 64)
		if err != nil {
			y.t.Fatal(err)
		}
		out[tables[i]] = n
	}
	return out
}

// sqliteQuery returns the one value of a query on an overlord's store.
func sqliteQuery(t *testing.T, path, query string) (value string) {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+path+"?mode=ro&_pragma=busy_timeout(10000)")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRowContext(context.WithoutCancel(t.Context()), query).Scan(&value); err != nil {
		t.Fatal(err)
	}
	return value
}
