package targets

import (
	"context"
	"maps"
	"slices"

	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxLabelBytes bounds the labels that are sent with a condition. With maxMembers it stays below session.MaxBody.
const maxLabelBytes = 512 << 10

// FoldLabels returns the labels that a condition reads, for the overlords below. Those from above win over the own.
func (tr *Resolver) FoldLabels(cond *where.Expr, above map[string]label.Set) (session.Labels, error) {
	out := make(session.Labels)
	if !cond.ReadsLabels() || len(tr.Fleet.Subs()) == 0 {
		return out, nil
	}
	uses, all := cond.Labels()
	names := slices.AppendSeq(tr.Directory.OmitRetired(tr.Storage.Labels.Machines()), maps.Keys(above))
	slices.Sort(names)
	machines := make(map[[2]string][]string)
	for _, name := range slices.Compact(names) {
		for key, value := range label.Merge(tr.Storage.Labels.Of(name), above[name]) {
			if all || slices.ContainsFunc(uses, func(u where.LabelUse) bool { return u.Key == key }) {
				machines[[2]string{key, value}] = append(machines[[2]string{key, value}], name)
			}
		}
	}
	size := 0
	for pair, names := range machines {
		key, value, folded := pair[0], pair[1], target.Fold(names)
		if size += len(key) + len(value) + len(folded) + 6; size > maxLabelBytes {
			return nil, call.Errorf(call.TooMany, "--where: the labels that it uses are too large to send to the "+
				"sub-overlords (the limit is %d KiB); use a dynamic group with this condition instead",
				maxLabelBytes>>10)
		}
		if out[key] == nil {
			out[key] = make(map[string]string)
		}
		out[key][value] = folded
	}
	return out, nil
}

// findLabelsAbove returns the labels that the copy has for some machines, if a condition reads any.
func (tr *Resolver) findLabelsAbove(cond *where.Expr, names []string) map[string]label.Set {
	d := tr.Directory.Last()
	if d.Copy == nil || !cond.ReadsLabels() {
		return nil
	}
	above := make(map[string]label.Set)
	for _, name := range names {
		if labels := d.FindLabelsAbove(name); labels != nil {
			above[name] = labels
		}
	}
	return above
}

// isLabelForeign reports whether one of some machines has a label from above, or as an aside.
func isLabelForeign(d *directory.Directory, machines []string, u where.LabelUse) bool {
	has := func(m session.Marks) bool {
		return m.Labels[u.Key] != "" && (u.Value == "" || m.Labels[u.Key] == u.Value)
	}
	return d.HasForeignMarks() && slices.ContainsFunc(machines, func(name string) bool {
		record, _ := d.FindAbove(name)
		return slices.ContainsFunc(record.Above, has) || slices.ContainsFunc(d.ListAsides(name), has)
	})
}

// UnfoldLabels reads the labels from the parent, by machine.
func UnfoldLabels(in session.Labels) (map[string]label.Set, error) {
	out, room := make(map[string]label.Set), call.MaxMachines
	for key, values := range in {
		for value, folded := range values {
			names, err := target.Unfold(folded)
			if err != nil {
				return nil, call.Errorf(call.Invalid, "the list of machines with the label %.80q is invalid: %v",
					key, err)
			}
			if room -= len(names); room < 0 {
				return nil, call.Errorf(call.TooMany, "the request has more than %d labels", call.MaxMachines)
			}
			for _, name := range names {
				if out[name] == nil {
					out[name] = make(label.Set)
				}
				out[name][key] = value
			}
		}
	}
	return out, nil
}

// listKnownLabels returns those keys and values of a condition that were set at this overlord.
func (tr *Resolver) listKnownLabels(cond *where.Expr) (known []string) {
	uses, _ := cond.Labels()
	for _, u := range uses {
		if tr.Storage.Labels.Has(u.Key, u.Value) {
			known = append(known, u.String())
		}
	}
	return known
}

// isLabelRecorded reports whether another overlord has a label, by its last records.
func (tr *Resolver) isLabelRecorded(u where.LabelUse) bool {
	d := tr.Directory.Last()
	isAtSite := func(via string) bool { return d.FindRecords(via).HasLabel(u.Key, u.Value) }
	return slices.ContainsFunc(d.ListSites(), isAtSite) || isLabelForeign(d, d.Names.List(), u)
}

// membersBelow returns the members of a group for the parent. A group by labels also has machines further down.
func (tr *Resolver) membersBelow(ctx context.Context, group string) ([]string, error) {
	among := tr.Fleet.Names()
	if live := tr.Storage.LiveGroup(group); live != nil && live.ByLabels() {
		among = slices.Concat(among, tr.Directory.OmitRetired(tr.Storage.Labels.Machines()))
	}
	return tr.findOwnMembers(ctx, group, among)
}
