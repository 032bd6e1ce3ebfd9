package storage

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// GroupCache holds the store's groups in memory. A change of one group does not touch the others.
type GroupCache struct {
	reading sync.Mutex // serializes LoadGroups, so that the last one stores the newest groups
	whole   bool       // the cache lacks only the store's ChangedGroups; guarded by reading
	loaded  int        // loaded is the version of ChangedGroups at the last reading.

	mu      sync.RWMutex
	fixed   map[string][]string
	live    map[string]*LiveGroup
	version uint64
}

// Version returns a number that grows with each change of a fixed or live group.
func (c *GroupCache) Version() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.version
}

// noteLabels raises the version if a change of labels can change the members of a group.
func (c *GroupCache) noteLabels() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.live {
		if g.Where != "" {
			c.version++
			return
		}
	}
}

// Fixed returns all fixed groups. The caller must not change their lists of members.
func (c *GroupCache) Fixed() map[string][]string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return maps.Clone(c.fixed)
}

// Group returns a fixed group's members from the cache. Targets and the policy call it for every order.
func (k *Storage) Group(name string) ([]string, bool) {
	k.Groups.mu.RLock()
	defer k.Groups.mu.RUnlock()
	members, ok := k.Groups.fixed[name]
	return members, ok
}

// LiveGroup returns nil if no live group has the name.
func (k *Storage) LiveGroup(name string) *LiveGroup {
	k.Groups.mu.RLock()
	defer k.Groups.mu.RUnlock()
	return k.Groups.live[name]
}

// LiveGroups returns all live groups.
func (k *Storage) LiveGroups() map[string]*LiveGroup {
	k.Groups.mu.RLock()
	defer k.Groups.mu.RUnlock()
	return maps.Clone(k.Groups.live)
}

// LoadGroups brings the cache up to date. It reads the groups that have changed in the store; at the start
// and after an error it reads all of them.
func (k *Storage) LoadGroups(ctx context.Context) error {
	c := &k.Groups
	c.reading.Lock()
	defer c.reading.Unlock()
	changed, version, isComplete := k.DB.ChangedGroups.ListSince(c.loaded)
	changed, c.loaded = nameset.Sort(changed), version
	all := !c.whole || !isComplete || len(changed) > maxChangedGroups
	if !all && len(changed) == 0 { // another call has read them
		return nil
	}
	c.whole = false
	rows, err := k.readGroups(ctx, all, changed)
	if err != nil {
		return err
	}
	fixed, live, err := expandGroups(rows)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.whole = true
	c.version++
	if all {
		c.fixed, c.live = fixed, live
		return nil
	}
	for _, name := range changed {
		delete(c.fixed, name)
		delete(c.live, name)
	}
	maps.Copy(c.fixed, fixed)
	maps.Copy(c.live, live)
	return nil
}

// maxChangedGroups is the most groups that are reloaded by name. It is above the batch of an import, which would
// otherwise read all groups each time.
const maxChangedGroups = 4000

// readGroups reads all groups, or those of names that exist.
func (k *Storage) readGroups(ctx context.Context, all bool, names []string) ([]store.Group, error) {
	if all {
		return k.DB.Groups(ctx)
	}
	return k.DB.GroupsNamed(ctx, names)
}

func expandGroups(rows []store.Group) (fixed map[string][]string, live map[string]*LiveGroup, err error) {
	fixed, live = make(map[string][]string, len(rows)), make(map[string]*LiveGroup)
	for _, r := range rows {
		if r.Live == "" {
			fixed[r.Name], err = target.Unfold(r.Members)
		} else {
			var expr *target.Expr
			expr, err = target.Parse(r.Live)
			live[r.Name] = NewLiveGroup(r, expr)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("group %s: %w", r.Name, err)
		}
	}
	return fixed, live, nil
}
