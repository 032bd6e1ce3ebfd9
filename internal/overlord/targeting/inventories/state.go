package inventories

import (
	"context"
	"errors"
	"math"
	"slices"

	"dominion/internal/machine/inventory"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

// State is one section of a machine at one time.
type State struct {
	Unknown string          // It says why the section is not known. Items is empty then.
	Items   inventory.Items // They are those that the question asks for.
	Scheme  inventory.Scheme

	// base and patch give Items. Only Read applies the patch, because that costs time and memory for each item.
	base, patch inventory.Items

	seenMs int64
	row    store.InventorySection
}

// These are the reasons why a machine is unknown.
const (
	whyNoInventory = "the agent has inventory: off"
	whyNoReport    = "there is no report yet; ask for one with the method agent.inventory"
	whyLater       = "the inventory history does not go back that far"
	whyCloned      = "two machines use this name, so the report may come from the other one"
	whyGap         = "no inventory was recorded at that time"
)

// readRows returns a state without items for each machine. atMs is zero for the present.
func (k *Keeper) readRows(
	ctx context.Context, machines []string, section string, atMs int64,
) (map[string]*State, error) {
	reports, err := k.readReports(ctx, machines, atMs)
	if err != nil {
		return nil, err
	}
	return k.addSection(ctx, reports, machines, section, atMs)
}

// readReports returns the part of each machine's state that all sections share, in the order of the machines.
func (k *Keeper) readReports(ctx context.Context, machines []string, atMs int64) ([]State, error) {
	rows, err := k.Storage.DB.Inventories(ctx, machines)
	byMachine := make(map[string]store.Inventory, len(rows))
	for _, r := range rows {
		byMachine[r.Machine] = r
	}

	reports := make([]State, len(machines))
	for i, name := range machines {
		r := byMachine[name]
		reports[i] = State{seenMs: r.SeenMs, Scheme: inventory.Scheme(r.Scheme)}
		switch {
		case atMs == 0 && k.Fleet.CloneText(name) != "":
			reports[i].Unknown = whyCloned
		case r.Stopped && (atMs == 0 || atMs > r.SeenMs):
			reports[i].Unknown = whyNoInventory
		}
	}
	return reports, err
}

// addSection returns a copy of the result of readReports, with the rows of one section.
func (k *Keeper) addSection(
	ctx context.Context, reports []State, machines []string, section string, atMs int64,
) (map[string]*State, error) {
	rows, err := k.Storage.DB.InventorySections(ctx, section, machines)
	reports = slices.Clone(reports)
	states := make(map[string]*State, len(machines))
	for i, name := range machines {
		states[name] = &reports[i]
	}
	for _, row := range rows {
		if s := states[row.Machine]; s != nil {
			s.row = row
		}
	}
	for name, s := range states {
		if s.Unknown == "" {
			s.Unknown = k.explainUnknown(name, s, atMs)
		}
	}
	return states, err
}

func (k *Keeper) explainUnknown(machine string, s *State, atMs int64) string {
	switch row := &s.row; {
	case row.Problem != "" && (atMs == 0 || atMs > row.KnownMs):
		return row.Section + ": " + row.Problem
	case row.Digest == "" || s.seenMs == 0:
		if link := k.Fleet.Session(machine); link != nil && !link.PeerHas(session.FeatureInventory) {
			return whyNoInventory
		} else if _, enrolled := k.Fleet.State(machine); !enrolled {
			return "no machine of that name is enrolled"
		}
		return whyNoReport
	case atMs != 0 && atMs < row.FirstMs:
		return whyLater
	}
	return ""
}

// Read returns the state of each machine with the items whose names match. atMs is zero for the present.
func (k *Keeper) Read(
	ctx context.Context, machines []string, section string, match func(name string) bool, atMs int64,
) (map[string]*State, error) {
	states, err := k.readPatches(ctx, machines, section, match, atMs)
	if err != nil {
		return nil, err
	}
	size := 0
	for _, s := range states {
		s.Items = s.base.Apply(s.patch)
		size += len(s.Items)
		if size > maxReadBytes {
			return nil, ErrTooLarge
		}
	}
	return states, nil
}

// readPatches is Read, but leaves the items of each state as a shared base and a patch.
func (k *Keeper) readPatches(
	ctx context.Context, machines []string, section string, match func(name string) bool, atMs int64,
) (states map[string]*State, err error) {
	for range 3 { // A report may delete a base between the two queries.
		if states, err = k.readRows(ctx, machines, section, atMs); err == nil {
			err = k.fillPatches(ctx, states, match)
		}
		if !errors.Is(err, store.ErrNotFound) {
			break
		}
	}
	if err != nil || atMs == 0 {
		return states, err
	}
	for c, err := range k.Storage.DB.InventoryChanges(ctx, machines, section, atMs+1, math.MaxInt64) {
		if err != nil {
			return nil, err
		}
		if s := states[c.Machine]; s != nil && s.Unknown == "" {
			undo := c.Old.Select(match)
			s.patch = s.patch.Then(undo)
			if undo != "" && c.KnownMs != 0 && atMs > c.KnownMs {
				s.Unknown = whyGap
				s.base = ""
				s.patch = ""
			}
		}
	}
	return states, nil
}

// maxReadBytes bounds the items that one question holds in memory.
const maxReadBytes = 64 << 20

func (k *Keeper) fillPatches(ctx context.Context, states map[string]*State, match func(string) bool) error {
	selected, size := make(map[string]inventory.Items), 0
	for _, s := range states {
		if s.Unknown != "" {
			continue
		}
		if _, known := selected[s.row.Base]; !known {
			b, err := k.bases.load(ctx, k.Storage.DB, s.row.Section, s.row.Base)
			if err != nil {
				return err
			}
			selected[s.row.Base] = b.items.Select(match)
			size += len(selected[s.row.Base])
		}
		s.base = selected[s.row.Base]
		s.patch = s.row.Patch.Select(match)
		size += len(s.patch)
		if size > maxReadBytes {
			return ErrTooLarge
		}
	}
	return nil
}
