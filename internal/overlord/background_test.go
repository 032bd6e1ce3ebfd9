package overlord

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/server/retention"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/sys/wallclock"
)

func TestHousekeepingCatchesUpAndRepeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		coretest.WriteFile(t, o.Core, statedir.Policy, annMayPing)
		must(t, o.access.OpenPolicy(t.Context()))
		o.reloads.seen = true // A reload came while this host stood by.
		o.Fleet.Enrolled(o.Config.Name)
		must(t, o.Dir.Remove(statedir.OperatorCert))
		var parts errgroup.Group
		t.Cleanup(func() { must(t, parts.Wait()) })
		o.AllParts = core.PartList{o.rosters.Part(), o.certs.Part(), o.hosts.Part()}
		o.startParts(t.Context(), &parts)
		o.Background.Go(func() { o.serveReloads(t.Context()) })
		if synctest.Wait(); o.log.count("configuration reloaded") != 1 {
			t.Error("the reload is lost")
		}
		time.Sleep(keyring.ClockEvery + time.Second)
		if b, err := o.Dir.ReadFile("hosted"); err != nil || strings.TrimSpace(string(b)) != o.Config.Name {
			t.Errorf("the machines on this host are %q, %v; want the one with its name", b, err)
		}
		time.Sleep(keyring.RenewEvery)
		if _, err := o.Dir.ReadFile(statedir.OperatorCert); err != nil {
			t.Errorf("root's certificate is not made again: %v", err)
		}
	})
}

func TestFailingBackgroundWorkIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		o.faults.FailAll("AppendOwed")
		var polling errgroup.Group
		t.Cleanup(func() { must(t, polling.Wait()) })
		o.startParts(t.Context(), &polling)
		time.Sleep(3 * jobs.RetellEvery)
		if n := o.log.count("a background task failed"); n != 1 {
			t.Errorf("the failure is logged %d times", n)
		}
	})
}

func TestNothingIsPrunedWhileClockOrStoreIsInDoubt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		coretest.PutCert(t, o.Core, "minion/web1", "1", 2*store.CertsKept, 0, "")
		coretest.PutCert(t, o.Core, "minion/web1", "2", -day(1), 0, "")
		o.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Left: 2 * retention.FirstDelay})
		o.Background.Go(func() { retention.New(o.Core, o.files, o.targets.Inventories).Run(t.Context()) })
		if time.Sleep(2 * retention.FirstDelay); o.log.count("pruned old data") > 0 {
			t.Error("it prunes by a clock in doubt")
		}
		must(t, errors.Join(o.Dir.Remove(statedir.Checkpoint), o.Dir.Root().Mkdir(statedir.Checkpoint, 0o700)))
		o.record(t, "a")
		if time.Sleep(retention.PruneInterval(o.Config.Retention)); o.log.count("pruned old data") > 0 {
			t.Error("it prunes although the store has a problem")
		}
		must(t, o.Dir.Remove(statedir.Checkpoint))
		o.record(t, "b")
		if time.Sleep(retention.PruneInterval(o.Config.Retention)); o.log.count("certificates=1") != 1 {
			t.Error("the old certificate is not pruned once the doubt is over")
		}
	})
}

func TestRetentionLooksOften(t *testing.T) {
	t.Parallel()
	for results, want := range map[time.Duration]time.Duration{
		0: time.Hour, 8760 * time.Hour: time.Hour, time.Hour: 6 * time.Minute, 3 * time.Second: time.Second,
	} {
		keep := settings.RetentionConfig{Results: new(settings.Period(results))}
		if got := retention.PruneInterval(keep); got != want {
			t.Errorf("every with results: %s = %s; want %s", results, got, want)
		}
	}
}
