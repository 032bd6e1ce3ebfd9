package inventories

import (
	"context"
	"errors"
	"math"

	"dominion/internal/machine/inventory"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

// State is one section of a machine at one time.
type State struct {
	Unknown string          // It says why the section is not known. Items is empty then.
	Items   inventory.Items // They are those that the question asks for.
	Scheme  inventory.Scheme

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
	reports, err := k.Storage.DB.Inventories(ctx, machines)
	if err != nil {
		return nil, err
	}
	rows, err := k.Storage.DB.InventorySections(ctx, section, machines)
	states := make(map[string]*State, len(machines))
	for _, name := range machines {
		states[name] = new(State)
	}
	for _, r := range reports {
		if s := states[r.Machine]; s != nil {
			if s.seenMs, s.Scheme = r.SeenMs, inventory.Scheme(r.Scheme); r.Stopped && (atMs == 0 || atMs > r.SeenMs) {
				s.Unknown = whyNoInventory
			}
		}
	}
	for _, row := range rows {
		if s := states[row.Machine]; s != nil {
			s.row = row
		}
	}
	for name, s := range states {
		if atMs == 0 && k.Fleet.CloneText(name) != "" {
			s.Unknown = whyCloned
		} else if s.Unknown == "" {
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
) (states map[string]*State, err error) {
	for range 3 { // A report may delete a base between the two queries.
		if states, err = k.readRows(ctx, machines, section, atMs); err == nil {
			err = k.fillItems(ctx, states, match)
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
			if s.Items = s.Items.Apply(undo); undo != "" && c.KnownMs != 0 && atMs > c.KnownMs {
				s.Unknown, s.Items = whyGap, ""
			}
		}
	}
	return states, nil
}

// maxReadBytes bounds the items that one question holds in memory.
const maxReadBytes = 64 << 20

func (k *Keeper) fillItems(ctx context.Context, states map[string]*State, match func(string) bool) error {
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
		}
		s.Items = selected[s.row.Base].Apply(s.row.Patch.Select(match))
		if size += len(s.Items); size > maxReadBytes {
			return ErrTooLarge
		}
	}
	return nil
}
