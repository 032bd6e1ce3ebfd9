package inventories

import (
	"context"
	"slices"
	"sync"

	"dominion/internal/machine/inventory"
)

const (
	maxCachedBytes = 32 << 20
	maxCandidates  = 64  // A new section is compared with so many recent bases.
	smallPatch     = 256 // A patch of so many bytes costs less than a base would.
	patchShare     = 8   // A larger one may take an eighth of its section's size.
)

// A baseReader is the store, or a transaction of it.
type baseReader interface {
	InventoryBase(ctx context.Context, digest string) (inventory.Items, error)
}

// base is a content that similar sections share. The zero value has no items.
type base struct {
	digest string
	items  inventory.Items
}

// baseCache holds recently used bases. They never change, so it cannot be out of date.
type baseCache struct {
	mu     sync.Mutex
	items  map[string]inventory.Items // The key is the digest.
	size   int
	recent map[string][]string // It has digests by section, the newest first.
}

func (c *baseCache) load(ctx context.Context, from baseReader, section, digest string) (b base, err error) {
	c.mu.Lock()
	b = base{digest, c.items[digest]}
	c.mu.Unlock()
	if digest == "" || b.items != "" {
		return b, nil
	}
	if b.items, err = from.InventoryBase(ctx, digest); err == nil {
		c.remember(section, b)
	}
	return b, err
}

func (c *baseCache) remember(section string, b base) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items == nil || c.size > maxCachedBytes {
		c.items, c.recent, c.size = make(map[string]inventory.Items), make(map[string][]string), 0
	}
	c.size += len(b.items) - len(c.items[b.digest])
	c.items[b.digest] = b.items
	others := slices.DeleteFunc(c.recent[section], func(digest string) bool { return digest == b.digest })
	c.recent[section] = slices.Insert(others[:min(len(others), maxCandidates-1)], 0, b.digest)
}

// choose returns a base to which items have a small patch. It prefers the present one, and may make a new one.
func (c *baseCache) choose(section string, items inventory.Items, present base) (base, inventory.Items) {
	candidates := []base{present, {}}
	c.mu.Lock()
	for _, digest := range c.recent[section] {
		candidates = append(candidates, base{digest, c.items[digest]})
	}
	c.mu.Unlock()
	for _, b := range candidates {
		if patch, fits := b.items.DiffWithin(items, max(smallPatch, len(items)/patchShare)); fits {
			c.remember(section, b)
			return b, patch
		}
	}
	fresh := base{items.Digest(), items}
	c.remember(section, fresh)
	return fresh, ""
}
