package storage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// EphemeralTable has the ephemeral machines that are enrolled here in memory. It is safe for concurrent use.
type EphemeralTable struct {
	hasTokens atomic.Bool // hasTokens reports whether the store may have an ephemeral token.
	isStale   atomic.Bool // isStale reports whether the last reading has failed.
	reading   sync.Mutex  // reading keeps the calls of LoadEphemeral in order.

	mu      sync.RWMutex
	own     map[string]enrol.EphemeralMachine // own has no retired machine.
	retired map[string]bool
	leaving map[string]bool
	awaited map[string]bool // awaited is replaced, never changed.
	version uint64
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

// IsEmpty reports whether Own has no machine.
func (t *EphemeralTable) IsEmpty() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.own) == 0
}

// Version grows whenever ListOwn would return other names.
func (t *EphemeralTable) Version() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.version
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

// Has reports whether the last own machine of a name is ephemeral. It stays true while that one is being retired.
func (t *EphemeralTable) Has(name string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	_, isActive := t.own[name]
	return isActive || t.retired[name]
}

// IsRetired reports whether the last own machine of a name is retired.
func (t *EphemeralTable) IsRetired(name string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.retired[name]
}

func (t *EphemeralTable) putLocked(name string, m enrol.EphemeralMachine, exists bool) {
	if t.own == nil {
		t.own, t.retired = make(map[string]enrol.EphemeralMachine), make(map[string]bool)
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
	} else if exists {
		t.retired[name] = true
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
