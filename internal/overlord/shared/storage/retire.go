package storage

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

const (
	// ActionRetire is the action of the audit record of a retirement.
	ActionRetire = "minion.retire"
	// actionRelease is that of the record with which a retired machine loses its labels and groups.
	actionRelease = "minion.release"
	// RetiredKept is how long the record, labels, groups and inventory of a retired machine stay.
	RetiredKept = 30 * 24 * time.Hour
	// sweepSize is the number of machines that one transaction of SweepRetired looks at.
	sweepSize = 200
)

// Retirement names an own ephemeral machine that leaves the fleet.
type Retirement struct {
	Name string
	Why  string // Why goes to the audit log.
	// KeepsFacts is set if the stored facts are those of a successor already.
	KeepsFacts bool
	// IsNameShared is set if the labels and groups belong to a machine below a sub-overlord too.
	IsNameShared bool
}

// Retire takes machines out of the members, with one audit record for each. They keep their labels and groups.
func (k *Storage) Retire(ctx context.Context, actor string, all []Retirement) error {
	members, err := k.Members(ctx)
	if err != nil {
		return err
	}

	return k.UpdateCerts(ctx, func(t EnrolTx) error {
		for _, r := range all {
			m, ok, err := t.EphemeralMachine(r.Name)
			if err != nil {
				return err
			}
			if !ok || m.IsRetired() {
				*t.ephemeral = append(*t.ephemeral, r.Name) // The table may only have assumed it.
				continue
			}

			m.Retired, m.HoldsName = time.Now(), !r.IsNameShared
			if err := t.PutEphemeralMachine(m); err != nil {
				return err
			}
			if _, isMember := members[m.Name]; isMember { // Otherwise it was revoked, which has a record.
				err = t.Audit(&auditpb.Record{Actor: actor, Action: ActionRetire, Subject: m.Name, Detail: r.Why})
			}
			if !r.KeepsFacts {
				err = cmp.Or(err, t.Tx.DeleteMinion(ctx, m.Name))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// ListGroupsOf returns the sorted fixed groups of a name.
func (k *Storage) ListGroupsOf(name string) (groups []string) {
	k.Groups.mu.RLock()
	defer k.Groups.mu.RUnlock()
	for group, members := range k.Groups.fixed {
		if nameset.Contains(members, name) {
			groups = append(groups, group)
		}
	}
	return nameset.Sort(groups)
}

// IsPinned reports whether a name has labels, fixed groups or a maintenance, which another machine would inherit.
func (k *Storage) IsPinned(name string) bool {
	return len(k.Labels.Of(name))+len(k.Maintenance().own.periods[name]) > 0 || len(k.ListGroupsOf(name)) > 0
}

// StripMachines removes the labels of retired machines, and takes them out of the fixed groups.
func (t EnrolTx) StripMachines(names ...string) error {
	*t.stripped, *t.labelled = append(*t.stripped, names...), append(*t.labelled, names...)
	leaving := make(map[string][]string)
	for _, name := range names {
		if !t.storage.IsPinned(name) {
			continue
		}
		for _, group := range t.storage.ListGroupsOf(name) {
			leaving[group] = append(leaving[group], name)
		}
		record := &auditpb.Record{
			Actor: "overlord/" + t.storage.logKey.Overlord, Action: actionRelease, Subject: name,
			Detail: "the retired machine loses its labels and groups",
		}
		if err := errors.Join(t.Tx.PutLabels(t.Ctx, name, nil), t.Audit(record)); err != nil {
			return err
		}
	}

	var changes []GroupChange
	for group, lost := range leaving {
		changes = append(changes, GroupChange{Name: group, Named: lost, Mode: apipb.SetGroupRequest_REMOVE})
	}
	return removeFromGroups(t.Ctx, t.Tx, changes)
}

func removeFromGroups(ctx context.Context, tx *store.Tx, changes []GroupChange) error {
	if len(changes) == 0 {
		return nil
	}

	members, err := computeMembers(ctx, tx, changes)
	if err != nil {
		return err
	}
	for _, g := range changes {
		isKept := func(node string) bool { return !slices.Contains(g.Named, node) }
		err = cmp.Or(err, tx.DropPrimary(ctx, g.Name, isKept), ChangeListed(ctx, tx, g.Name, g.Named, nil),
			tx.PutGroup(ctx, store.Group{Name: g.Name, Members: target.Fold(members[g.Name])}))
	}
	return err
}

// SweepRetired deletes what retired machines have left: first their expired certificates, and after RetiredKept their
// records and inventories. It also deletes the rows of tokens and requests that nothing refers to. It returns the pools
// that had a machine after the time recent.
func (k *Storage) SweepRetired(
	ctx context.Context, registrar *enrol.Registrar, now, recent time.Time,
) (pools map[string]bool, _ error) {
	rows, err := metaEphemeral.All(ctx, k.DB)
	if err != nil {
		return nil, err
	}
	var due []string
	tokens, pools := make(map[string]bool), make(map[string]bool)
	for _, row := range rows {
		tokens[row.Token] = true
		pools[row.Pool] = pools[row.Pool] || row.Retired.IsZero() || row.Retired.After(recent)
		if !row.Retired.IsZero() && (!row.HasNoCerts || now.Sub(row.Retired) > RetiredKept) {
			due = append(due, row.Name)
		}
	}

	for some := range slices.Chunk(due, sweepSize) {
		err := k.UpdateCerts(ctx, func(t EnrolTx) (err error) {
			for _, name := range some {
				err = cmp.Or(err, sweepMachine(t, registrar, name, now))
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return pools, k.sweepTokens(ctx, tokens, now)
}

func sweepMachine(t EnrolTx, registrar *enrol.Registrar, name string, now time.Time) error {
	row, _, err := metaEphemeral.At(name).Get(t.Ctx, t.Tx)
	if err != nil || row.Retired.IsZero() { // It has just returned, or has a successor.
		return err
	}

	isLeft, err := registrar.DeleteObsoleteCerts(t, name)
	switch {
	case err != nil || isLeft:
		return err
	case now.Sub(row.Retired) > RetiredKept:
		return t.ForgetEphemeralMachine(name)
	}
	row.HasNoCerts = true
	return metaEphemeral.At(name).Set(t.Ctx, t.Tx, row)
}

// sweepTokens keeps the row of a token until no machine refers to it, and it has been invalid for RetiredKept.
func (k *Storage) sweepTokens(ctx context.Context, inUse map[string]bool, now time.Time) error {
	tokens, err := k.ListEphemeralTokens(ctx)
	if err != nil || len(tokens) == 0 {
		return err
	}

	return k.UpdateCerts(ctx, func(t EnrolTx) error {
		requests, err := metaEphemeralRequest.All(ctx, t.Tx)
		for _, r := range requests {
			_, waits, unread := t.Pending(pki.Identity{Role: pki.Minion, Name: r.Name}, r.Fingerprint)
			if err = cmp.Or(err, unread); !waits {
				err = cmp.Or(err, r.key().Delete(ctx, t.Tx))
			}
		}
		for _, token := range tokens {
			if !inUse[token.ID] && now.Sub(token.Expires) > RetiredKept {
				err = cmp.Or(err, metaEphemeralToken.At(token.ID).Delete(ctx, t.Tx))
			}
		}
		return err
	})
}
