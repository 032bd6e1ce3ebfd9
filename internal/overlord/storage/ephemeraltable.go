package storage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/delegation"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// EphemeralTable has the ephemeral machines of the whole subtree in memory. It is safe for concurrent use.
type EphemeralTable struct {
	hasTokens atomic.Bool // hasTokens reports whether the store may have an ephemeral token.
	isStale   atomic.Bool // isStale reports whether the last reading has failed.
	reading   sync.Mutex  // reading keeps the calls of LoadEphemeral in order.

	mu      sync.RWMutex
	own     map[string]enrol.EphemeralMachine // own has no retired machine.
	retired map[string]time.Time              // retired has the own machines that may still hold an order.
	below   map[string]EphemeralState         // below is replaced, never changed.
	clashes []string                          // clashes is sorted.
	leaving map[string]bool
	awaited map[string]bool // awaited is replaced, never changed.
	version uint64
}

// EphemeralState describes an ephemeral machine. That of a sub-overlord is as it was last reported.
type EphemeralState struct {
	Via         delegation.Path // Via leads to the machine's own overlord.
	After       time.Duration
	Since       time.Time
	IsSuccessor bool
	IsOffline   bool
}

// Own returns an ephemeral machine that is enrolled here and not retired.
func (t *EphemeralTable) Own(name string) (enrol.EphemeralMachine, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok := t.own[name]
	return m, ok
}

// ListOwn returns all machines that Own has, unordered.
func (t *EphemeralTable) ListOwn() []enrol.EphemeralMachine {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.own))
}

// SetAwaited names the own machines that may be alive although they have no session, because the overlord has not been
// listening. The caller must not change names afterwards.
func (t *EphemeralTable) SetAwaited(names map[string]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.awaited = names
}

// IsAwaited reports whether SetAwaited has named a machine.
func (t *EphemeralTable) IsAwaited(name string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.awaited[name]
}

// Below returns an ephemeral machine of a sub-overlord.
func (t *EphemeralTable) Below(name string) (EphemeralState, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok := t.below[name]
	return m, ok
}

// IsEmpty reports whether the subtree has no ephemeral machine.
func (t *EphemeralTable) IsEmpty() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.own)+len(t.below)+len(t.clashes) == 0
}

// Version grows whenever ListPlaces would return something else.
func (t *EphemeralTable) Version() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.version
}

// ListPlaces returns the path to the overlord of each machine, and the sorted names that several machines have.
func (t *EphemeralTable) ListPlaces() (via map[string]delegation.Path, clashes []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	via = make(map[string]delegation.Path, len(t.own)+len(t.below))
	for name, m := range t.below {
		via[name] = m.Via
	}
	for name := range t.own {
		via[name] = nil
	}
	return via, t.clashes
}

// SetBelow replaces the machines of the sub-overlords. The table keeps both arguments.
func (t *EphemeralTable) SetBelow(below map[string]EphemeralState, clashes []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasSamePlace := func(a, b EphemeralState) bool { return slices.Equal(a.Via, b.Via) }
	if !maps.EqualFunc(t.below, below, hasSamePlace) || !slices.Equal(t.clashes, clashes) {
		t.version++
	}
	t.below, t.clashes = below, clashes
}

// Assume adds a machine whose record cannot be stored yet.
func (t *EphemeralTable) Assume(m enrol.EphemeralMachine) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.putLocked(m.Name, m, true)
}

// WhileLeaving runs do, during which SelectLeaving has the names.
func (t *EphemeralTable) WhileLeaving(names []string, do func()) {
	t.setLeaving(names, true)
	defer t.setLeaving(names, false)
	do()
}

func (t *EphemeralTable) setLeaving(names []string, isLeaving bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leaving == nil {
		t.leaving = make(map[string]bool)
	}
	for _, name := range names {
		if isLeaving {
			t.leaving[name] = true
		} else {
			delete(t.leaving, name)
		}
	}
}

// SelectLeaving returns those of some sorted names whose machines are being retired at this moment.
func (t *EphemeralTable) SelectLeaving(names []string) (leaving []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for name := range t.leaving {
		if nameset.Contains(names, name) {
			leaving = append(leaving, name)
		}
	}
	return nameset.Sort(leaving)
}

// OmitRetired removes the own machines from names that were retired recently enough to hold an order.
func (t *EphemeralTable) OmitRetired(names []string) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.DeleteFunc(names, func(name string) bool { return !t.retired[name].IsZero() })
}

func (t *EphemeralTable) putLocked(name string, m enrol.EphemeralMachine, exists bool) {
	if t.own == nil {
		t.own, t.retired = make(map[string]enrol.EphemeralMachine), make(map[string]time.Time)
	}
	_, wasActive := t.own[name]
	isActive := exists && !m.IsRetired()
	if isActive != wasActive {
		t.version++
	}

	delete(t.own, name)
	delete(t.retired, name)
	if isActive {
		t.own[name] = m
	} else if exists && mayHoldOrder(m.Retired) {
		t.retired[name] = m.Retired
	}
}

// LoadEphemeral reads the records of changed names into the table. It reads all after an error, and nothing otherwise.
func (k *Storage) LoadEphemeral(ctx context.Context, changed ...string) error {
	t := &k.Ephemeral
	t.reading.Lock()
	defer t.reading.Unlock()
	if t.isStale.Load() {
		return k.loadAllEphemeral(ctx)
	}
	if len(changed) == 0 {
		return nil
	}

	changed = nameset.Sort(changed)
	rows, err := metaEphemeral.GetMany(ctx, k.DB, changed)
	t.isStale.Store(err != nil)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range changed {
		row, exists := rows[name]
		t.putLocked(name, row.toMachine(), exists)
	}
	return nil
}

func (k *Storage) loadAllEphemeral(ctx context.Context) error {
	t := &k.Ephemeral
	tokens, err := metaEphemeralToken.Count(ctx, k.DB)
	if err != nil {
		return err
	}
	rows, err := metaEphemeral.All(ctx, k.DB)
	if err != nil {
		return err
	}

	if tokens > 0 {
		t.hasTokens.Store(true)
	}
	t.isStale.Store(false)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.own, t.retired = nil, nil
	t.version++
	for _, row := range rows {
		t.putLocked(row.Name, row.toMachine(), true)
	}
	return nil
}

// omitRetiredMembers takes the retired machines out of members. changed has the names to look at; nil means all.
func (k *Storage) omitRetiredMembers(ctx context.Context, members map[string]enrol.Cert, changed []string) error {
	var rows []ephemeralRow
	var err error
	if changed == nil {
		rows, err = metaEphemeral.All(ctx, k.DB)
	} else {
		var found map[string]ephemeralRow
		found, err = metaEphemeral.GetMany(ctx, k.DB, changed)
		rows = slices.Collect(maps.Values(found))
	}

	for _, row := range rows {
		if !row.Retired.IsZero() && members[row.Name].Identity.Role == pki.Minion {
			delete(members, row.Name)
		}
	}
	return err
}
