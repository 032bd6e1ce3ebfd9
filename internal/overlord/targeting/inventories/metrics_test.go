package inventories

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/wire/enrol"
)

// reader is the function in which faults meet the store's statements for the metrics.
const reader = "readSecurity"

// patchedFleet is a running Keeper whose machines report security updates.
type patchedFleet struct {
	*Keeper
	t       *testing.T
	faults  *faulttest.Faults
	reports int
}

func withFleet(t *testing.T, machines []string, test func(*testing.T, *patchedFleet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		co, faults := coretest.OpenWithFaults(t)
		co.Fleet.Load(machines, nil)
		f := &patchedFleet{Keeper: New(co), t: t, faults: faults}
		go f.Part().Run(t.Context())
		test(t, f)
	})
}

// report sends the sections security and lists. The items of lists come as names and values in turn.
func (f *patchedFleet) report(machine string, updates int, lists ...string) {
	values := map[string]map[string]string{inventory.Security: {}, inventory.Lists: {}}
	for i := range updates {
		values[inventory.Security][fmt.Sprint("package", i)] = "2.0"
	}
	for pair := range slices.Chunk(lists, 2) {
		values[inventory.Lists][pair[0]] = pair[1]
	}

	f.reports++
	r := &inventory.Report{
		Feed: fmt.Sprint(f.reports), NowMs: time.Now().UnixMilli(), States: make(map[string]inventory.State),
	}
	for section, byName := range values {
		items, err := inventory.NewItems(byName)
		must(f.t, err)
		r.States[section] = inventory.State{Digest: items.Digest()}
		r.Differences = append(r.Differences, inventory.Difference{
			Index: int64(len(r.Differences)), Section: section, Items: items, Whole: true, TimeMs: r.NowMs,
		})
	}
	deliver(f.t, f.Keeper, machine, r)
}

func (f *patchedFleet) want(scrape core.Scrape, pending, current, oldLists, unknown int, more ...string) {
	f.t.Helper()
	coretest.WantSeries(f.t, f.Part(), scrape, append(more,
		fmt.Sprint("minions_security_state pending ", pending), fmt.Sprint("minions_security_state current ", current),
		fmt.Sprint("minions_security_state old_lists ", oldLists),
		fmt.Sprint("minions_security_state unknown ", unknown),
	)...)
}

func daysAgo(n int) string { return time.Now().UTC().AddDate(0, 0, -n).Format(time.DateOnly) }

func TestOnlyNewListsShowThatNothingIsPending(t *testing.T) {
	machines := []string{"behind", "frozen", "old", "old-behind", "patched", "silent", "stopped", "undated"}
	withFleet(t, machines, func(t *testing.T, f *patchedFleet) {
		f.report("behind", 50, "date", daysAgo(0))
		f.report("frozen", 0, "date", daysAgo(0), "frozen", "yes")
		f.report("old", 0, "date", daysAgo(8))
		f.report("old-behind", 49, "date", daysAgo(8))
		f.report("patched", 0, "date", daysAgo(7))
		f.report("stopped", 0, "date", daysAgo(0))
		f.report("undated", 0, "date", "soon")
		f.report("removed", 3, "date", daysAgo(0))
		must(t, f.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			return tx.StopInventory(t.Context(), "stopped")
		}))

		f.want(core.Scrape{}, 2, 1, 3, 2)
		f.want(core.Scrape{IsPerMachine: true}, 2, 1, 3, 2,
			"machine_security_state behind pending 1", "machine_security_updates behind 50",
			"machine_security_state old-behind pending 1", "machine_security_updates old-behind 49",
			"machine_security_state patched current 1", "machine_security_updates patched 0",
			"machine_security_state frozen old_lists 1", "machine_security_state old old_lists 1",
			"machine_security_state undated old_lists 1",
			"machine_security_state silent unknown 1", "machine_security_state stopped unknown 1")

		f.report("behind", 0, "date", daysAgo(0))
		time.Sleep(time.Second)
		f.want(core.Scrape{}, 1, 2, 3, 2)

		time.Sleep(24 * time.Hour)
		f.want(core.Scrape{}, 1, 1, 4, 2)
	})
}

func TestScrapesOfALargeFleetSeldomReadTheStore(t *testing.T) {
	machines := make([]string, 19_000)
	for i := range machines {
		machines[i] = fmt.Sprintf("m%05d", i)
	}
	withFleet(t, machines, func(t *testing.T, f *patchedFleet) {
		const statementsPerRead, reads = 4, 2
		f.faults.FailOnce(reader, reads*statementsPerRead)
		for _, machine := range machines[:20] { // Each scrape of five minutes follows a change.
			f.report(machine, 1, "date", daysAgo(0))
			_, err := new(core.Scrape).Gatherer(t.Context(), f.Part()).Gather()
			must(t, err)
			time.Sleep(15 * time.Second)
		}
		if f.faults.Struck() {
			t.Errorf("20 scrapes have read the inventory more than %d times", reads)
		}
		f.want(core.Scrape{}, 14, 0, 0, len(machines)-14)
	})
}

func TestUnchangedInventoryIsNotReadAgain(t *testing.T) {
	withFleet(t, []string{"m1"}, func(t *testing.T, f *patchedFleet) {
		f.report("m1", 1, "date", daysAgo(0))
		f.want(core.Scrape{}, 1, 0, 0, 0)

		f.faults.FailAll(reader)
		f.report("m1", 1, "date", daysAgo(0))
		time.Sleep(rereadAfter - time.Second)
		f.want(core.Scrape{}, 1, 0, 0, 0)
		if f.faults.Struck() {
			t.Error("the store was read")
		}
	})
}

func TestSecurityMetricsVanishWhileTheStoreFails(t *testing.T) {
	withFleet(t, []string{"m1"}, func(t *testing.T, f *patchedFleet) {
		f.report("m1", 1, "date", daysAgo(0))
		f.want(core.Scrape{}, 1, 0, 0, 0)

		f.faults.FailAll(reader)
		time.Sleep(rereadAfter)
		f.want(core.Scrape{}, 1, 0, 0, 0)
		time.Sleep(expireAfter)
		coretest.WantSeries(t, f.Part(), core.Scrape{})

		f.faults.Mend()
		f.want(core.Scrape{}, 1, 0, 0, 0)
	})
}

func TestScrapeDoesNotWaitForAReadThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k := New(coretest.Open(t)) // Nothing serves its reads.
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if table := k.findSecurityTable(ctx); table != nil {
			t.Errorf("the table is %v", table)
		}

		old := &securityTable{read: time.Now().Add(-rereadAfter)}
		k.security.table.Store(old)
		began := time.Now()
		if table := k.findSecurityTable(t.Context()); table != old || time.Since(began) != readWait {
			t.Errorf("the table is %v after %s; want the old one after %s", table, time.Since(began), readWait)
		}
	})
}

func TestNewEphemeralMachineIsNotYetUnknown(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	k := New(co)
	k.security.table.Store(&securityTable{read: time.Now()})
	for name, age := range map[string]time.Duration{"new": time.Minute, "silent": 2 * firstReportTime} {
		m := enrol.EphemeralMachine{Name: name}
		m.Since = time.Now().Add(-age)
		co.Fleet.Enrolled(name)
		co.Storage.Ephemeral.Assume(m)
	}
	coretest.WantSeries(t, k.Part(), core.Scrape{}, "minions_security_state unknown 1", "minions_security_state pending 0",
		"minions_security_state current 0", "minions_security_state old_lists 0")
}
