package storage

import (
	"context"
	"maps"
	"slices"
	"sync"

	"dominion/internal/enrol"
	"dominion/internal/pki"
	"dominion/internal/store"
)

// members are the machines of this fleet by name, each with the certificate by which it belongs to it.
// A large fleet has hundreds of thousands of certificates: they are read once, and then
// only those of names for which some were granted or revoked.
type members struct {
	reading sync.Mutex            // held while the store is read
	all     map[string]enrol.Cert // never changed once it is given away; nil: not read yet. Covered by reading

	mu      sync.Mutex
	changed map[string]bool // names since the last look
}

// maxChanged is how many names are looked up one by one; for more, all are read again.
const maxChanged = 1000

// touch notes names whose certificates may have changed.
func (m *members) touch(names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(map[string]bool)
	}
	for _, n := range names {
		m.changed[n] = true
	}
}

func (m *members) take() map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := m.changed
	m.changed = nil
	return out
}

// Members returns the machines that belong to this fleet, minions and the sub-overlords
// that asked here themselves, each with its newest certificate that was not revoked, without the DER.
// That may have ended: a machine belongs to the fleet until somebody removes it. The caller
// must not change the map.
func (k *Storage) Members(ctx context.Context) (map[string]enrol.Cert, error) {
	m := &k.members
	m.reading.Lock()
	defer m.reading.Unlock()
	changed := m.take()
	if m.all != nil && len(changed) == 0 {
		return m.all, nil
	}
	var next map[string]enrol.Cert
	var err error
	if m.all == nil || len(changed) > maxChanged {
		next, err = k.readMembers(ctx)
	} else {
		next, err = k.readChanged(ctx, m.all, changed)
	}
	if err != nil {
		m.touch(slices.Collect(maps.Keys(changed)))
		return nil, err
	}
	m.all = next
	return next, nil
}

func (k *Storage) readMembers(ctx context.Context) (map[string]enrol.Cert, error) {
	subs, err := k.subs(ctx)
	if err != nil {
		return nil, err
	}
	found := make(map[pki.Identity]*enrol.Membership)
	for c, err := range k.DB.EachCert(ctx, "") {
		if err != nil {
			return nil, err
		}
		if c.Identity.Role != pki.Minion && (c.Identity.Role != pki.Overlord || !subs[c.Identity.Name]) {
			continue
		}
		if found[c.Identity] == nil {
			found[c.Identity] = new(enrol.Membership)
		}
		found[c.Identity].Add(c)
	}
	out := make(map[string]enrol.Cert, len(found))
	for _, m := range found {
		addMember(out, m)
	}
	return out, nil
}

// addMember puts a machine among the members, if it belongs there. A name that a minion had and an
// overlord has belongs to the later one.
func addMember(all map[string]enrol.Cert, m *enrol.Membership) {
	c, ok := m.Cert()
	if old, known := all[c.Identity.Name]; ok && (!known || c.NotAfter.After(old.NotAfter)) {
		all[c.Identity.Name] = c
	}
}

func (k *Storage) readChanged(ctx context.Context, all map[string]enrol.Cert, changed map[string]bool) (map[string]enrol.Cert, error) {
	subs, err := k.subs(ctx)
	if err != nil {
		return nil, err
	}
	next := maps.Clone(all)
	for name := range changed {
		delete(next, name)
		for _, role := range []pki.Role{pki.Minion, pki.Overlord} {
			if role == pki.Overlord && !subs[name] {
				continue
			}
			rows, err := k.DB.CertsOf(ctx, string(role), name)
			if err != nil {
				return nil, err
			}
			var m enrol.Membership
			for _, row := range rows {
				row.DER = nil
				m.Add(row)
			}
			addMember(next, &m)
		}
	}
	return next, nil
}

// UpdateCerts is one transaction in the words of package enrol.
func (k *Storage) UpdateCerts(ctx context.Context, fn func(EnrolTx) error) error {
	var names []string
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := CheckCaller(ctx, tx); err != nil {
			return err
		}
		return fn(EnrolTx{ctx, tx, &names})
	})
	if len(names) > 0 { // also after an error: whether it was committed may not be known
		k.members.touch(names)
	}
	return err
}

// subs returns the names of the sub-overlords that asked here for their certificates.
func (k *Storage) subs(ctx context.Context) (map[string]bool, error) {
	all, err := k.DB.MetaBelow(ctx, metaSub)
	if err != nil {
		return nil, err
	}
	out := make(map[string]bool, len(all))
	for _, name := range all {
		out[name] = true
	}
	return out, nil
}
