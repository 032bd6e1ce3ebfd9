//go:build bench

package fleettest_test

import (
	"database/sql"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
	"dominion/internal/store/pgtest"
)

func TestBudgetsInventory(t *testing.T) {
	for _, engine := range []string{"SQLite", "PostgreSQL"} {
		t.Run(engine, func(t *testing.T) {
			cfg := fleettest.TreeConfig{Binary: program.Today(t), Patience: 5 * time.Minute}
			driver, place := "sqlite", ""
			size := "SELECT sum(pgsize) FROM dbstat WHERE name LIKE '%inventor%'"
			if engine == "PostgreSQL" {
				driver, place = "pgx", pgtest.New(t, "fsync = on").Database()
				cfg.Config = "store: " + place
				size = "SELECT sum(pg_total_relation_size(oid)) FROM pg_class WHERE relkind = 'r' AND relname LIKE 'inventor%'"
			}
			top := fleettest.NewTree(t, cfg).Top
			if place == "" {
				place = filepath.Join(top.State, "store.db")
			}
			db, err := sql.Open(driver, place)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			measureInventories(t, top, engine, db, size)
		})
	}
}

func measureInventories(t *testing.T, top *fleettest.TreeNode, engine string, db *sql.DB, sizeQuery string) {
	const machines = 5000
	count := func(query string) (n float64) {
		if err := db.QueryRow(query).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	run := func(want string, args ...string) time.Duration {
		began := time.Now()
		out, err := exec.Command(program.Today(t), append(args, "--state", top.State)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%v: %v: %.2000s", args, err, out)
		}
		return time.Since(began)
	}
	crowd := top.Simulation(0, machines)
	crowd.Inventory = true
	began := time.Now()
	fleettest.StartCrowd(t, crowd)
	top.AwaitSessions(machines)
	var one, all [2][]time.Duration // Each has the times during the reports, and those after them.
	order := func(phase int) {
		for range 10 {
			one[phase] = append(one[phase], run("ok", "call", crowd.Prefix+"0001", "test.ping"))
		}
		all[phase] = append(all[phase], run("(5000)", "call", "*", "test.ping"))
		time.Sleep(4 * time.Second)
	}
	for count("SELECT count(*) FROM inventory_sections") < 9*machines && time.Since(began) < 5*time.Minute {
		order(0)
	}
	budget.Check(t, engine+": first reports of 5,000 machines", time.Since(began).Seconds(), 120, "s")
	var condition, versions []time.Duration
	for range 5 {
		order(1)
		condition = append(condition,
			run("250 machines", "call", "*", "test.ping", "--dry-run", "--where", `pkg("libexample7") < version("3.0.1")`))
		versions = append(versions, run("3.0.19-1", "inventory", "*", "packages", "libexample7"))
	}
	for what, times := range map[string][2][]time.Duration{"one": one, "all": all} {
		ratio := median(times[0]).Seconds() / median(times[1]).Seconds()
		known := map[string]float64{"all": 2.3}[what]
		budget.CheckMissed(t, engine+": an order to "+what+" meanwhile, against later", ratio, 2, known, "x")
	}
	budget.Check(t, engine+": a condition on a package", median(condition).Seconds(), 0.3, "s")
	budget.Check(t, engine+": store for each machine", count(sizeQuery)/machines/1000, 10, "KB")
	fmt.Printf("measured: %s: the versions of a package: %s; orders to all: %s\n", engine, median(versions), all)
}
