package storage

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"dominion/internal/machine/label"
)

// LabelCache holds the store's labels in memory, because the policy needs them for every order.
type LabelCache struct {
	reading sync.Mutex // It keeps the calls of LoadLabels in order.
	whole   bool       // The last reading succeeded. The mutex above covers it.

	mu     sync.RWMutex
	sets   map[string]label.Set
	counts map[string]map[string]int // It counts the machines of each key and value.

	version atomic.Uint64
}

// Version grows with each change.
func (c *LabelCache) Version() uint64 { return c.version.Load() }

// Of returns the labels of a machine. The caller must not change them.
func (c *LabelCache) Of(machine string) label.Set {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.sets[machine]
}

// Machines returns the sorted names that have a label.
func (c *LabelCache) Machines() []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Sorted(maps.Keys(c.sets))
}

// Keys returns the keys that are in use, sorted.
func (c *LabelCache) Keys() []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Sorted(maps.Keys(c.counts))
}

// Values returns the values that a key has, sorted.
func (c *LabelCache) Values(key string) []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Sorted(maps.Keys(c.counts[key]))
}

// Has reports whether some machine has a label. An empty value stands for any.
func (c *LabelCache) Has(key, value string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.counts[key][value] > 0 || value == "" && len(c.counts[key]) > 0
}

func (c *LabelCache) putLocked(machine string, set label.Set) {
	for key, value := range c.sets[machine] {
		if c.counts[key][value]--; c.counts[key][value] == 0 {
			delete(c.counts[key], value)
		}
		if len(c.counts[key]) == 0 {
			delete(c.counts, key)
		}
	}
	for key, value := range set {
		if c.counts[key] == nil {
			c.counts[key] = make(map[string]int)
		}
		c.counts[key][value]++
	}
	if c.sets[machine] = set; len(set) == 0 {
		delete(c.sets, machine)
	}
}

// LoadLabels reads the labels of changed machines into the cache. At the start and after an error it reads all.
func (k *Storage) LoadLabels(ctx context.Context, changed ...string) error {
	c := &k.Labels
	c.reading.Lock()
	defer c.reading.Unlock()
	if !c.whole {
		changed = nil
	} else if len(changed) == 0 {
		return nil
	}
	sets, err := k.DB.Labels(ctx, changed)
	if c.whole = err == nil; err != nil {
		return err
	}
	shareEqualSets(sets)
	defer k.Groups.noteLabels()
	defer c.version.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if changed == nil {
		changed = slices.AppendSeq(slices.Collect(maps.Keys(sets)), maps.Keys(c.sets))
		c.sets, c.counts = make(map[string]label.Set, len(sets)), make(map[string]map[string]int)
	}
	for _, machine := range changed {
		c.putLocked(machine, sets[machine])
	}
	k.DB.ChangedMachines.Add(changed...)
	return nil
}

// shareEqualSets lets machines with the same labels use one map. That saves memory, and keeps the labels of a large
// order in the processor's cache.
func shareEqualSets(sets map[string]label.Set) {
	shared := make(map[string]label.Set)
	for machine, set := range sets {
		text := fmt.Sprintf("%q", map[string]string(set))
		if shared[text] == nil {
			shared[text] = set
		}
		sets[machine] = shared[text]
	}
}
