//go:build system

package systemtest_test

import (
	"database/sql"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// A hangingStore returns the flags for a site's overlord, and a function that makes its store hang.
type hangingStore func(s *site) (flags []string, hang func() (mend func()))

func frozenPostgres(s *site) ([]string, func() func()) {
	server := pgtest.New(s.t)
	signal := func(name string) { // A child may exit before it gets the signal.
		s.shell("first=$(head -n 1 " + server.Dir + "/postmaster.pid); kill -" + name + " $first && { kill -" + name +
			" $(pgrep -P $first) || true; }")
	}
	return []string{"--store", server.Database()}, func() func() {
		signal("STOP")
		return sync.OnceFunc(func() { signal("CONT") })
	}
}

func lockedSQLite(s *site) ([]string, func() func()) {
	return nil, func() func() {
		path := filepath.Join(s.state, "store.db")
		db, err := sql.Open("sqlite", "file:"+path+"?_txlock=exclusive&_pragma=busy_timeout(30000)")
		noError(s.t, err)
		tx, err := db.BeginTx(s.t.Context(), nil)
		noError(s.t, err)
		return sync.OnceFunc(func() {
			noError(s.t, tx.Rollback())
			noError(s.t, db.Close())
		})
	}
}

// workingTree has m01 at the top and low-1 below a sub-overlord. Both have each kind of bob's work.
type workingTree struct {
	top, low       *site
	timed, running string
	findCommands   func() []int
	hang           func() (mend func())
}

func startWorkingTree(t *testing.T, store hangingStore, hangsBelow bool) *workingTree {
	t.Helper()
	b := &workingTree{top: newSite(t, program.Today(t))}
	policy := b.top.write("policy.yaml", bobMay("*")+
		"- {operators: alice, targets: '*', methods: [job.cancel, cert.revoke, overlord.maintenance, overlord.schedules]}"+
		allRead)
	config := b.top.write("overlord.yaml", "policy: "+policy)
	var topFlags, lowFlags []string
	if !hangsBelow {
		topFlags, b.hang = store(b.top)
	}
	b.top.up(append(topFlags, "--autosign", "m*", "--config", config)...)

	_, token := b.top.token("low.sub", "--role", "overlord", "--name", "low")
	low, flags := b.top.below("low", "--token-file", token)
	b.low = low
	if hangsBelow {
		lowFlags, b.hang = store(low)
	}
	low.up(append(flags, lowFlags...)...)
	b.top.minion("m01")
	low.minion("low-1")
	b.top.await(2)
	low.await(1)
	b.top.root.do("map build")

	bob := b.top.login("bob")
	var seconds string
	seconds, b.findCommands = naps(t, 600)
	b.timed = bob.do("run m01,low-1 --at +2h -- true").word()
	b.running = bob.do("run m01,low-1 --async -- sleep " + seconds).word()
	bob.do("schedule set x m01,low-1 --every 24h -- true")
	b.top.until("both have all work", func() bool { return len(b.listWork()) == 5 && len(b.findCommands()) == 2 })

	// The overlords know less from memory about machines that are new and offline.
	gone, goneBelow := b.top.minion("m02"), low.minion("low-2")
	b.top.await(3)
	low.await(2)
	gone.kill()
	goneBelow.kill()
	b.top.await(2)
	low.await(1)
	return b
}

// listWork reads from the machines' files and processes what they run, or would start.
func (b *workingTree) listWork() (work []string) {
	if len(b.findCommands()) > 0 {
		work = append(work, "commands")
	}
	return append(work, listKeptWork(map[string]*site{"m01": b.top, "low-1": b.low}, b.timed)...)
}

// listKeptWork reads from the machines' files whether they would start a timed order, and each of their schedules.
func listKeptWork(machines map[string]*site, timed string) (work []string) {
	for machine, s := range machines {
		if s.keepsTimed(machine, timed) {
			work = append(work, machine+":order")
		}

		var state struct {
			Held map[string]struct {
				RestUntil time.Time `json:"rest_until"`
			}
		}
		if text, err := os.ReadFile(filepath.Join(s.dir, machine, "schedules", "state")); err == nil {
			noError(s.t, json.Unmarshal(text, &state))
		}
		for id, held := range state.Held {
			documents, _ := filepath.Glob(filepath.Join(s.dir, machine, "schedules", id+"*"))
			if len(documents) > 0 && held.RestUntil.Before(time.Now()) {
				work = append(work, machine+":schedule")
			}
		}
	}
	return work
}

func TestFleetStopsGetThroughAHungStore(t *testing.T) {
	t.Parallel()
	const orders, schedules = "m01:order low-1:order", "m01:schedule low-1:schedule"
	stops := []struct{ name, line, ends, audited string }{
		{"CancelRunning", "job cancel --no-wait RUNNING", "commands", "job.cancel"},
		{"CancelTimed", "job cancel --no-wait TIMED", orders, "job.cancel"},
		{"Maintenance", "maintenance set m*,low-* --for 3h", orders, "maintenance.begin"},
		{"RevokeMachine", "cert revoke m01", "m01:order m01:schedule", "revoked"},
		{"RemoveMachine", "machines remove m01", "m01:order m01:schedule", "revoked"},
		{"RemoveMachines", "machines remove m0* --overlord-hosts --yes", "m01:order m01:schedule", "revoked"},
		{"RemoveSubOverlord", "machines remove low", "low-1:order low-1:schedule", "revoked"},
		{"RevokeOperator", "cert revoke operator/bob", orders, "revoked"},
		{"RemoveOperator", "operator remove bob", orders + " commands", "revoked"},
		{"SchedulePause", "schedule pause x", schedules, "schedule.pause"},
		{"ScheduleRemove", "schedule remove x", schedules, "schedule.end"},
		{"ScheduleInMaintenance", "maintenance set m01,low-1 --for 3h", schedules, "maintenance.begin"},
		{"ScheduleOfRevoked", "cert revoke operator/bob", schedules, "schedule.end"},
	}
	outages := []struct {
		name             string
		store            hangingStore
		isLogin, isBelow bool
	}{
		{name: "PostgresSocket", store: frozenPostgres},
		{name: "SQLiteLogin", store: lockedSQLite, isLogin: true},
		{name: "PostgresBelow", store: frozenPostgres, isBelow: true},
		{name: "PostgresLogin", store: frozenPostgres, isLogin: true},
		{name: "SQLiteSocket", store: lockedSQLite},
	}
	for row, stop := range stops {
		for column, outage := range outages {
			if !night.Samples(row, len(stops), column, len(outages)) {
				continue
			}
			t.Run(stop.name+"/"+outage.name, func(t *testing.T) {
				t.Parallel()
				b := startWorkingTree(t, outage.store, outage.isBelow)
				by, hung := b.top.root, b.top
				if outage.isLogin {
					by = b.top.login("alice")
				}
				if outage.isBelow {
					hung = b.low
				}
				line := strings.NewReplacer("RUNNING", b.running, "TIMED", b.timed[len(b.timed)-6:]).Replace(stop.line)

				mend := b.hang()
				defer mend()
				hung.hangAWriter()
				began := time.Now()
				command := by.start(strings.Fields(line)...)
				b.top.until("the machines drop "+stop.ends, func() bool {
					return !slices.ContainsFunc(b.listWork(), func(w string) bool { return strings.Contains(stop.ends, w) })
				})
				limit := 3 * time.Second
				if outage.isBelow && stop.name == "RemoveOperator" {
					limit *= 4 // The command cancels jobs only after it has waited for the sub-overlord's confirmations.
				}
				wait.Promise(t, "the stop arrives", time.Since(began), limit)
				if outage.isBelow {
					command.makesChange()
				} else if stop.name == "RemoveMachines" {
					command.exits(3).prints("not stored yet")
				} else {
					command.exits(1).tells("not stored yet")
				}

				mend()
				b.top.root.sees("audit list", " "+stop.audited+" ")
				b.top.root.do("audit verify")
			})
		}
	}
}

// hangAWriter returns when a write waits for the hung store. It plans a maintenance that affects no work.
func (s *site) hangAWriter() {
	s.t.Helper()
	s.root.start("maintenance", "set", "*", "--at", "+240h", "--for", "1m", "--reason", "hanging")
	s.root.sees("maintenance list", "hanging")
}

func TestFleetRestartUndoesARevocationThatNoFileTookWithoutAHold(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	bob := s.login("bob")
	job := s.orderTonight(bob, "m01")
	_, hang := lockedSQLite(s)
	mend := hang()
	defer mend()

	s.shell("mkdir overlord/stops")
	s.root.ends(1, "cert revoke operator/bob").
		tells("not stored yet", "a restart before it succeeds would undo the change", "only this overlord refuses "+
			"operator/bob")
	s.awaitDrop("m01", job)
	bob.run("ping", "m01").tells("was revoked")
	s.root.sees("status", "database is locked")

	s.overlord.kill()
	s.shell("rmdir overlord/stops")
	mend()
	s.up()
	bob.do("run m01 -- true")
	if _, err := os.Stat(filepath.Join(s.dir, "m01", "revoked")); err == nil {
		t.Error("the machine has a list that was never stored")
	}
	s.root.do("cert revoke operator/bob").prints("revocation list 1")
	s.root.do("status").lacks("restored")
}
