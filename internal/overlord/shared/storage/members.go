package storage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// members caches the fleet's machines by name, each with the certificate that makes it a member. A large
// fleet has hundreds of thousands of certificates, so only changed names are read again.
type members struct {
	reading sync.Mutex            // held while the store is read
	all     map[string]enrol.Cert // immutable once returned; nil: not read yet; guarded by reading

	mu      sync.Mutex
	changed map[string]bool // names touched since the last read
}

// maxChanged is the most names that are reloaded one by one. Above it, everything is reloaded.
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

// Members returns the fleet's minions and the sub-overlords that enrolled directly here. Each has its
// newest unrevoked certificate, without the DER. The certificate may have expired: a machine stays a
// member until somebody removes it. The caller must not change the map.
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
	return out, k.omitRetiredMembers(ctx, out, nil)
}

// addMember adds a machine to all if it is a member. If a minion and an overlord share a name, the
// certificate that expires later wins.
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
	return next, k.omitRetiredMembers(ctx, next, slices.Collect(maps.Keys(changed)))
}

// UpdateCerts runs fn in one transaction and invalidates the cached members that it changes.
func (k *Storage) UpdateCerts(ctx context.Context, fn func(EnrolTx) error) error {
	var names, labelled, stripped, ephemeral []string
	var deleted []enrol.Cert
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := CheckCaller(ctx, tx); err != nil {
			return err
		}
		return fn(EnrolTx{ctx, tx, &names, &k.keys, &labelled, k, &stripped, &ephemeral, &deleted})
	})
	if len(ephemeral) > 0 {
		err = cmp.Or(err, k.LoadEphemeral(context.WithoutCancel(ctx), ephemeral...))
	}
	k.forgetDeletedKeys(ctx, deleted)
	if len(labelled) > 0 { // The policy must know the labels before the machine is a member.
		err = cmp.Or(err, k.LoadLabels(context.WithoutCancel(ctx), labelled...))
	}
	if len(stripped) > 0 {
		err = cmp.Or(err, k.LoadGroups(context.WithoutCancel(ctx)))
	}
	if len(stripped) > 0 && err == nil {
		err = k.OnStripped(context.WithoutCancel(ctx), nameset.Of(stripped...))
	}
	if len(names) > 0 { // even after an error: the commit may have succeeded
		k.members.touch(names)
	}
	return err
}

// subs returns the names of the sub-overlords that enrolled here.
func (k *Storage) subs(ctx context.Context) (map[string]bool, error) {
	all, err := metaSub.All(ctx, k.DB)
	if err != nil {
		return nil, err
	}
	out := make(map[string]bool, len(all))
	for _, name := range all {
		out[name] = true
	}
	return out, nil
}
