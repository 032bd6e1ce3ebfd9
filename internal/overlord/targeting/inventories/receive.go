package inventories

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/store"
)

const (
	// maxHistory bounds the changes of one section of a machine, in bytes. So busy ports cost no history of packages.
	maxHistory = 1 << 20
	rowBytes   = 400     // Each change counts so much beside its items.
	maxWork    = 2 << 20 // One report may rewrite sections of so many bytes. Its machine sends the rest again.
	maxSkewMs  = 5000    // Times are corrected if the clocks differ by more.
)

// Receive stores a report of session.inventory.
func (k *Keeper) Receive(ctx context.Context, machine string, args []byte) (inventory.Receipt, error) {
	if !k.storing.TryAcquire(1) {
		return inventory.Receipt{}, call.Errorf(call.Busy, "too many machines are reporting their inventory at once")
	}
	defer k.storing.Release(1)
	report, err := inventory.ParseReport(args)
	if err != nil {
		return inventory.Receipt{}, call.Errorf(call.Invalid, "%v", err)
	}

	var in *intake
	nowMs := time.Now().UnixMilli()
	connectedMs := report.NowMs
	if m, isKnown := k.Fleet.State(machine); isKnown && m.Session != nil {
		connectedMs -= time.Since(m.Since).Milliseconds()
	}

	err = k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		in = &intake{tx: tx, bases: &k.bases, report: report, nowMs: nowMs, sections: make(map[string]*openSection)}
		in.connectedMs = connectedMs
		if err := in.load(ctx, machine); err != nil {
			return err
		}
		return in.takeReport(ctx)
	})
	if err != nil {
		return inventory.Receipt{}, err
	}
	if in.sections[inventory.Security].isChanged() || in.sections[inventory.Lists].isChanged() {
		k.security.isChanged.Store(true)
	}
	return inventory.Receipt{Next: in.row.Next, Lacks: in.lacks}, nil
}

// intake is the transaction of one report.
type intake struct {
	tx       *store.Tx
	bases    *baseCache
	report   *inventory.Report
	nowMs    int64
	row      store.Inventory
	stored   store.Inventory // stored is the row before the report.
	sections map[string]*openSection
	lacks    []string

	connectedMs int64 // connectedMs is the start of the session, by the machine's clock.
}

type openSection struct {
	store.InventorySection
	stored store.InventorySection
	loaded bool // The next two are set.
	base   base
	items  inventory.Items
}

func (s *openSection) isChanged() bool { return s.InventorySection != s.stored }

func (in *intake) load(ctx context.Context, machine string) error {
	rows, err := in.tx.Inventories(ctx, []string{machine})
	if err != nil {
		return err
	}
	in.row = append(rows, store.Inventory{Machine: machine})[0]
	in.stored = in.row
	hasGap := in.row.Feed != in.report.Feed || in.row.Next < in.report.Oldest || in.row.Stopped
	if in.row.Feed != in.report.Feed {
		in.row.Feed, in.row.Next = in.report.Feed, 0
	}
	in.row.Next = max(in.row.Next, in.report.Oldest) // The digests show what a gap has lost.
	in.row.Scheme = cmp.Or(string(in.report.Scheme), in.row.Scheme)
	for _, name := range inventory.Sections() {
		s := store.InventorySection{Section: name, Machine: machine}
		in.sections[name] = &openSection{InventorySection: s, stored: s}
	}
	sections, err := in.tx.InventorySectionsOf(ctx, machine)
	for _, s := range sections {
		in.sections[s.Section] = &openSection{InventorySection: s, stored: s}
		if in.row.Stopped {
			in.setProblem(in.sections[s.Section], resumed)
		} else if hasGap {
			in.setProblem(in.sections[s.Section], incomplete)
		}
	}
	return err
}

const (
	incomplete = "its report is not complete yet"
	// resumed marks a section until its first scan after an agent without an inventory has run on the machine.
	resumed = incomplete + ", after a time without an inventory"
)

func (in *intake) setProblem(s *openSection, problem string) {
	if s.Problem = problem; problem == "" {
		s.KnownMs = 0
	} else if s.KnownMs == 0 {
		s.KnownMs = in.row.SeenMs
	}
}

func (in *intake) takeReport(ctx context.Context) error {
	work := 0
	for _, d := range in.report.Differences {
		if d.Index != in.row.Next || work > maxWork {
			continue
		}
		in.row.Next++
		if s := in.sections[d.Section]; s != nil && (d.Whole || s.Digest != "") {
			if err := in.takeDifference(ctx, s, d); err != nil {
				return err
			}
			work += len(s.items)
		}
	}
	complete := in.report.States != nil && in.row.Next == in.report.From+int64(len(in.report.Differences))
	for _, name := range inventory.Sections() {
		s := in.sections[name]
		if state, told := in.report.States[name]; complete && told {
			if state.Problem == "" && state.Digest != s.Digest {
				in.lacks, state.Problem = append(in.lacks, name), incomplete
			}
			in.setProblem(s, state.Problem)
		}
		if err := in.saveSection(ctx, s); err != nil {
			return err
		}
	}
	if complete {
		in.row.SeenMs, in.row.Stopped = in.nowMs, false
	}
	if in.isRepackaged() {
		in.tx.NoteMachine(in.row.Machine)
	}
	if !in.hasNews() {
		in.tx.MarkRoutine()
	}
	return in.tx.PutInventory(ctx, in.row)
}

// hasNews reports whether the report changes the answer to any question.
func (in *intake) hasNews() bool {
	wasStale := in.stored.SeenMs < in.nowMs-staleAfter.Milliseconds()
	hasChanged := slices.ContainsFunc(inventory.Sections(), func(name string) bool { return in.sections[name].isChanged() })
	return wasStale || hasChanged || in.isRepackaged()
}

// isRepackaged reports whether the machine's packages may have changed, or have become known or unknown.
func (in *intake) isRepackaged() bool {
	isNew := in.stored.SeenMs == 0 || in.stored.Stopped || in.stored.Scheme != in.row.Scheme
	return isNew || in.sections[inventory.Packages].isChanged() || in.sections[inventory.Sources].isChanged()
}

func (in *intake) takeDifference(ctx context.Context, s *openSection, d inventory.Difference) (err error) {
	if !s.loaded {
		if s.base, err = in.bases.load(ctx, in.tx, s.Section, s.Base); err != nil {
			return err
		}
		s.items, s.loaded = s.base.items.Apply(s.Patch), true
	}
	old, next, isFirst := s.items, s.items, s.Digest == ""
	if d.Whole {
		next = ""
	}
	if next = next.Apply(d.Items); len(next) > inventory.MaxItems || next == old && !isFirst {
		return nil
	}
	s.items, s.Digest, s.ChangedMs = next, next.Digest(), max(in.correctTime(d.TimeMs), s.ChangedMs+1)
	if isFirst {
		s.FirstMs = s.ChangedMs
		return nil
	}
	c := store.InventoryChange{
		Machine: s.Machine, Section: s.Section, TimeMs: s.ChangedMs, Old: next.Diff(old), New: old.Diff(next),
		KnownMs: s.KnownMs,
	}
	if s.Problem == resumed && d.SinceMs < in.connectedMs { // The agent does not know the other agent's jobs.
		d.SinceMs, d.Jobs = 0, nil
	}
	if d.SinceMs != 0 {
		c.SinceMs = min(in.correctTime(d.SinceMs), c.TimeMs)
	}
	if len(d.Jobs) > 0 {
		c.Jobs, _ = json.Marshal(d.Jobs) // Texts always encode.
	}
	c.Size = int64(rowBytes + len(c.Jobs) + len(c.Old) + len(c.New))
	s.History += c.Size
	return in.tx.AddInventoryChange(ctx, c)
}

// correctTime moves a machine's time to this overlord's clock. The result is positive, and not in the future.
func (in *intake) correctTime(ms int64) int64 {
	if skew := in.nowMs - in.report.NowMs; skew > maxSkewMs || skew < -maxSkewMs {
		ms += skew
	}
	return min(max(ms, 1), in.nowMs)
}

func (in *intake) saveSection(ctx context.Context, s *openSection) error {
	if !s.isChanged() {
		return nil
	}
	if s.loaded {
		s.base, s.Patch = in.bases.choose(s.Section, s.items, s.base)
		s.Base = s.base.digest
	}
	if s.History > maxHistory {
		if err := in.tx.TrimInventoryHistory(ctx, &s.InventorySection, maxHistory*3/4); err != nil {
			return err
		}
	}
	return in.tx.PutInventorySection(ctx, s.InventorySection, s.base.items, s.stored.Base)
}
