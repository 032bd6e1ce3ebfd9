package observer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/machine/inventory"
)

// host has one package, whose version a test sets.
type host struct {
	*Observer
	version, reads atomic.Int64
	saved          []byte
	stop           func()
}

func (h *host) start(t *testing.T, opt Options) {
	opt.Sources = append(opt.Sources, inventory.Source{
		Section: inventory.Packages, Stamp: func() string { return fmt.Sprint(h.version.Load()) },
		Read: func(context.Context) (map[string]string, error) {
			if h.reads.Add(1); h.version.Load() < 0 {
				return nil, errors.New("the database is damaged")
			}
			return map[string]string{"a": fmt.Sprint(h.version.Load())}, nil
		},
	})
	opt.Saved, opt.Save = h.saved, func(b []byte) error { h.saved = b; return nil }
	opt.Scheme, opt.Log = func() inventory.Scheme { return inventory.Deb }, slog.New(slog.DiscardHandler)
	h.Observer = New(opt)
	ctx, cancel := context.WithCancel(t.Context())
	go h.Run(ctx)
	h.stop = func() { cancel(); synctest.Wait() }
	time.Sleep(lookEvery + time.Second)
}

func (h *host) expect(t *testing.T, want ...string) {
	t.Helper()
	h.stop()
	var got []string
	for _, d := range h.book.Differences[1:] {
		line, _ := d.Items.Find("a")
		for _, job := range d.Jobs {
			line += " " + job.Operator
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the differences are %q; want %q", got, want)
	}
}

func TestDifferenceNamesTheJobsSinceTheLookBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := new(host)
		h.start(t, Options{})
		h.version.Store(1)
		endAlice := h.Begin(t.Context(), "dc1", inventory.Job{Operator: "alice"})
		h.version.Store(2)
		endBob := h.Begin(t.Context(), "dc1", inventory.Job{Operator: "bob"})
		h.version.Store(3)
		endAlice()
		synctest.Wait()
		h.version.Store(4)
		endBob()
		synctest.Wait()
		h.version.Store(5)
		time.Sleep(24 * time.Hour)
		h.expect(t, "1", "2 alice", "3 alice bob", "4 bob", "5")
		if h.reads.Load() != 6 {
			t.Errorf("it has read six states %d times", h.reads.Load())
		}
	})
}

func TestUpdatesFollowFetchedListsWithinSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches, known atomic.Int64
		stamp := func() string { return fmt.Sprint(fetches.Load()) }
		readLists := func(context.Context) (map[string]string, error) { return map[string]string{}, nil }
		readUpdates := func(ctx context.Context) (map[string]string, error) {
			known.Store(fetches.Load())
			return readLists(ctx)
		}
		h := new(host)
		h.start(t, Options{Sources: []inventory.Source{
			{Section: inventory.Lists, Stamp: stamp, Read: readLists},
			{Section: inventory.Updates, Stamp: stamp, Read: readUpdates, Slow: true},
		}})
		defer h.stop()

		for name, endJob := range map[string]func(){
			"package.pending": func() { h.NoteRead(t.Context(), "package.pending") },
			"a command":       h.Begin(t.Context(), "dc1", inventory.Job{}),
		} {
			fetches.Add(1)
			endJob()
			time.Sleep(6 * time.Second)
			if known.Load() != fetches.Load() {
				t.Errorf("the updates are those of the lists before %s", name)
			}
		}
	})
}

func TestLastingProblemIsReadAgainOnlyAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches, lasting, passing atomic.Int64
		failing := func(section string, reads *atomic.Int64, err error) inventory.Source {
			return inventory.Source{
				Section: section, Stamp: func() string { return fmt.Sprint(fetches.Load()) },
				Read: func(context.Context) (map[string]string, error) { reads.Add(1); return nil, err },
			}
		}
		h := new(host)
		h.start(t, Options{Sources: []inventory.Source{
			failing(inventory.Security, &lasting, inventory.LastingError("no such repository")),
			failing(inventory.Updates, &passing, context.DeadlineExceeded),
		}})
		defer h.stop()

		time.Sleep(time.Hour)
		fetches.Add(1)
		time.Sleep(time.Hour)
		if lasting.Load() != 2 || passing.Load() < 12 {
			t.Errorf("%d readings of the lasting problem, %d of the other; want 2 and 12",
				lasting.Load(), passing.Load())
		}
	})
}

func TestJobsOutlastRestartsAndUnreadableSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := new(host)
		h.start(t, Options{})
		end := h.Begin(t.Context(), "dc1", inventory.Job{Operator: "alice"})
		h.version.Store(-1)
		end()
		if problems := h.LookNow(t.Context()); problems[inventory.Packages] == "" {
			t.Error("the damaged database is no problem")
		}
		h.stop()
		h.version.Store(1)
		h.start(t, Options{Interrupted: []inventory.Job{{Operator: "bob"}}})
		h.expect(t, "1 alice bob")
	})
}

func TestHangingSourceDelaysNoOrderAndCostsNoOtherSection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(context.Context) (map[string]string, error) { <-t.Context().Done(); return nil, errLate }
		h := new(host)
		h.start(t, Options{Sources: []inventory.Source{{Section: inventory.Keys, Read: hang}}})
		h.version.Store(1)
		began := time.Now()
		h.Begin(t.Context(), "dc1", inventory.Job{})()
		if report, _ := h.buildReport("dc1"); time.Since(began) > 0 || report.States[inventory.Keys].Problem == "" {
			t.Errorf("the order has waited %s, and the states are %v", time.Since(began), report.States)
		}
		h.expect(t, "1")
	})
}

func TestIdleMachineReportsOnceAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, reports := new(host), 0
		h.start(t, Options{})
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		h.Forward(ctx, "dc1", func(context.Context, *inventory.Report) (inventory.Receipt, error) {
			reports++
			return inventory.Receipt{Next: 1}, nil
		})
		if reports != 24 {
			t.Errorf("a day had %d reports", reports)
		}
	})
}

func TestLargeDifferenceHidesNoEarlierOneFromRules(t *testing.T) {
	var b book
	b.add(inventory.Difference{TimeMs: 1}, 0)
	b.add(inventory.Difference{TimeMs: 2, Items: inventory.Items(make([]byte, maxStored))}, 1)
	kept := len(b.Differences)
	if b.add(inventory.Difference{TimeMs: 2 * ruleMs}, 2); kept != 2 || len(b.Differences) != 1 {
		t.Errorf("it keeps %d differences at first, and %d later; want 2 and 1", kept, len(b.Differences))
	}
}

func TestOrderEndsAfterItsChangeIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := new(host)
		h.start(t, Options{})
		var stored atomic.Int64
		go h.Forward(t.Context(), "dc1", func(_ context.Context, r *inventory.Report) (inventory.Receipt, error) {
			stored.Store(r.From + int64(len(r.Differences)))
			return inventory.Receipt{Next: stored.Load()}, nil
		})
		end := h.Begin(t.Context(), "dc1", inventory.Job{})
		h.version.Store(1)
		if end(); stored.Load() != 2 {
			t.Errorf("the overlord has %d of 2 differences", stored.Load())
		}
	})
}
