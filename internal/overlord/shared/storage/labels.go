package storage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/store"
	"dominion/target"
)

// LabelChange sets and removes labels of some machines.
type LabelChange struct {
	Machines []string
	Set      label.Set
	Remove   []string // These are keys.
}

func (c LabelChange) applyTo(old label.Set) label.Set {
	next := maps.Clone(label.Merge(old, c.Set))
	for _, key := range c.Remove {
		delete(next, key)
	}
	return next
}

func (c LabelChange) describe() string {
	if len(c.Remove) == 0 {
		return c.Set.String()
	}
	return strings.TrimSpace(c.Set.String() + " removed: " + strings.Join(c.Remove, " "))
}

// ChangeLabels makes all changes or none, and audits them. It returns the machines whose labels are different then.
func (k *Storage) ChangeLabels(
	ctx context.Context, actor string, changes []LabelChange, dryRun bool,
) (changed []string, err error) {
	err = k.DB.Update(ctx, func(tx *store.Tx) error {
		next, made, err := planLabels(ctx, tx, changes)
		if changed = slices.Sorted(maps.Keys(next)); err != nil || dryRun {
			return err
		}
		return putLabels(ctx, tx, actor, next, made)
	})
	if dryRun {
		return changed, err
	}
	// Even after an error the commit may have succeeded.
	return changed, cmp.Or(err, k.LoadLabels(context.WithoutCancel(ctx), changed...))
}

// PlanLabels returns the present labels of the machines of some changes, and the new labels of those that would change.
func (k *Storage) PlanLabels(
	ctx context.Context, changes []LabelChange,
) (before, after map[string]label.Set, err error) {
	if before, err = k.DB.Labels(ctx, listLabelled(changes)); err != nil {
		return nil, nil, err
	}
	after, _, err = applyLabelChanges(maps.Clone(before), changes)
	return before, after, err
}

func listLabelled(changes []LabelChange) (machines []string) {
	for _, c := range changes {
		machines = append(machines, c.Machines...)
	}
	return machines
}

// planLabels returns the new labels of the machines that change, and each change with only these machines.
func planLabels(
	ctx context.Context, tx *store.Tx, changes []LabelChange,
) (next map[string]label.Set, made []LabelChange, err error) {
	now, err := tx.Labels(ctx, listLabelled(changes))
	if err != nil {
		return nil, nil, err
	}
	return applyLabelChanges(now, changes)
}

// applyLabelChanges is planLabels for the labels in now, which it updates.
func applyLabelChanges(
	now map[string]label.Set, changes []LabelChange,
) (next map[string]label.Set, made []LabelChange, _ error) {
	next = make(map[string]label.Set)
	for _, c := range changes {
		var differ []string
		for _, m := range c.Machines {
			set := c.applyTo(now[m])
			if len(set) > label.PerMachine {
				const text = "%s would have %d labels; at most %d are allowed, so nothing was changed"
				return nil, nil, call.Errorf(call.Invalid, text, m, len(set), label.PerMachine)
			}
			if !maps.Equal(set, now[m]) {
				now[m], next[m], differ = set, set, append(differ, m)
			}
		}
		made = append(made, LabelChange{differ, c.Set, c.Remove})
	}
	return next, made, nil
}

func putLabels(ctx context.Context, tx *store.Tx, actor string, next map[string]label.Set, made []LabelChange) error {
	for machine, set := range next {
		if err := tx.PutLabels(ctx, machine, set); err != nil {
			return err
		}
	}
	for _, c := range made {
		if err := auditMachines(tx, actor, "labels.set", c.Machines, c.describe()); err != nil {
			return err
		}
	}
	return nil
}

// machinesPerRecord keeps a record small, even if its names do not fold.
const machinesPerRecord = 1000

// auditMachines records an action with the machines as its subject, so that a search for one of them finds it.
func auditMachines(tx *store.Tx, actor, action string, machines []string, detail string) error {
	for some := range slices.Chunk(machines, machinesPerRecord) {
		r := &auditpb.Record{Actor: actor, Action: action, Subject: target.Fold(some), Detail: detail}
		if _, err := tx.Audit(r); err != nil {
			return err
		}
	}
	return nil
}

// AddLabels implements enrol.LabelTx.
func (t EnrolTx) AddLabels(actor, machine string, set label.Set) error {
	old, err := t.Tx.Labels(t.Ctx, []string{machine})
	if err != nil {
		return err
	}
	fresh := maps.Clone(set)
	maps.DeleteFunc(fresh, func(key, _ string) bool { return old[machine][key] != "" })
	next, made, err := planLabels(t.Ctx, t.Tx, []LabelChange{{Machines: []string{machine}, Set: fresh}})
	if err != nil {
		return err
	}
	*t.labelled = append(*t.labelled, machine)
	return putLabels(t.Ctx, t.Tx, actor, next, made)
}
