package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
)

// ImportRow describes one node of an import.
type ImportRow struct {
	Name   string // empty: the node that has one of the MAC addresses, or the next free name
	Origin string // such as "nodes.csv:12", for errors; may be empty
	Change
	// BootIfNew reports whether Boot is the operator's answer for the nodes that the import adds, and not a part of
	// this node's description. Only that answer arms an enrolled machine.
	BootIfNew bool
}

// The outcomes of an ImportRow.
const (
	ImportAdded     = "added"
	ImportChanged   = "changed"
	ImportUnchanged = "unchanged"
)

// Imported is the result of an ImportRow.
type Imported struct {
	Node    Node
	Outcome string
	Changes []string // of a changed node, as key=value

	before Node
}

var errDryRun = errors.New("dry run")

// Import adds and updates nodes in one transaction, and returns one result for each row. New nodes are
// approved, and need a boot mode. Held ones stay held, and no known node is armed. confirmed is as in Change. If Import
// refuses a row, it changes nothing. Codes: Invalid, Busy.
func (s *Service) Import(
	ctx context.Context, actor string, rows []ImportRow, dry bool, confirmed int,
) (out []Imported, err error) {
	if len(rows) > MaxNodes {
		return nil, call.Errorf(call.Invalid, "the import has %d nodes, but the limit for an overlord is %d",
			len(rows), MaxNodes)
	}
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
		im := &importer{s: s, actor: actor, rows: slices.Clone(rows), problems: make(map[int]string)}
		if err := im.plan(tx); err != nil {
			return err
		}
		if out = im.out; dry {
			return cmp.Or(im.groups.do(tx), errDryRun) // the groups may refuse, too
		}
		if err := checkConfirmed(im.armed, len(rows), confirmed); err != nil {
			return err
		}
		return im.write(tx)
	})
	if err != nil && !errors.Is(err, errDryRun) {
		return nil, err
	}
	return out, nil
}

// importer holds the state of one import.
type importer struct {
	s     *Service
	actor string
	rows  []ImportRow

	known    map[string]*Node // the stored nodes, by name
	rowOf    map[string]int   // by name
	problems map[int]string   // by row
	out      []Imported
	groups   regrouping
	modeless []string // the new nodes without a boot mode
	armed    []string // the enrolled machines that will be provisioned
}

// plan computes the result of each row, and refuses the import if any row has a problem.
func (im *importer) plan(tx Tx) error {
	all, err := tx.Nodes()
	if err != nil {
		return err
	}
	im.known, im.rowOf = make(map[string]*Node, len(all)), make(map[string]int, len(im.rows))
	owners := make(map[string]*Node, len(all))
	for i := range all {
		im.known[all[i].Name] = &all[i]
		for _, hw := range all[i].MACs() {
			owners[hw] = &all[i]
		}
	}
	for i := range im.rows {
		im.refuse(i, im.identify(i, owners))
	}
	nextName := im.s.cfg.Names.free(tx, slices.Concat(slices.Collect(maps.Keys(im.known)), slices.Collect(maps.Keys(im.rowOf))))
	im.out = make([]Imported, len(im.rows))
	count := len(all)
	for i := range im.rows {
		if im.problems[i] != "" {
			continue
		}
		name := im.rows[i].Name
		if name == "" {
			if name, err = nextName(); err != nil {
				return err
			}
		}
		if im.refuse(i, im.apply(i, name)); im.out[i].Outcome == ImportAdded {
			count++
			if err := im.chooseBoot(tx, i); err != nil {
				return err
			}
		}
	}
	im.checkUnique(all)
	if len(im.problems) == 0 && count > MaxNodes {
		return errTooManyNodes()
	}
	if len(im.problems) == 0 && len(im.modeless) > 0 {
		return call.Errorf(call.Invalid, "nothing was imported, because you must say how these new nodes boot: %s; "+
			"add --boot local if they boot from their disks, or --boot provision to provision them at their next "+
			"network boot", phrase.FoldedNames(im.modeless))
	}
	return im.refusal()
}

// chooseBoot settles the boot mode of a new node.
func (im *importer) chooseBoot(tx Tx, i int) error {
	row, n := &im.rows[i], &im.out[i].Node
	if row.Boot == nil {
		im.modeless = append(im.modeless, n.Name)
	}
	if !row.setsProvision() {
		return nil
	}

	if err := armNode(tx, n, row.BootIfNew); err != nil {
		return err
	}
	row.Boot = &n.Boot // for the audit log
	if armsMachine(&Node{}, n) {
		im.armed = append(im.armed, n.Name)
	}
	return nil
}

// refuse notes the first problem of a row. err may be nil.
func (im *importer) refuse(row int, err error) {
	if err == nil || im.problems[row] != "" {
		return
	}
	im.problems[row] = err.Error()
	if e, ok := errors.AsType[*call.Error](err); ok {
		im.problems[row] = e.Detail
	}
}

// identify checks a row and finds its node's name. A new node without a name gets none yet.
func (im *importer) identify(i int, owners map[string]*Node) (err error) {
	row := &im.rows[i]
	if row.Name != "" {
		name, err := input.Name(row.Name)
		if err != nil {
			return err
		}
		row.Name = name
	}
	if err := row.check(); err != nil {
		return err
	}
	if at := slices.IndexFunc(row.MACs, func(hw string) bool { return owners[hw] != nil }); at >= 0 && row.Name == "" {
		owner := owners[row.MACs[at]]
		row.Name = owner.Name
		row.narrowIP(owner)
		if row.MACs, err = ParseMACs(strings.Join(append(owner.MACs(), row.MACs...), ",")); err != nil {
			return err
		}
	}
	if first, twice := im.rowOf[row.Name]; twice {
		return fmt.Errorf("node %q is also defined in %s", row.Name, im.place(first))
	}
	if row.MACs == nil && im.known[row.Name] == nil {
		return errors.New("a new node needs a MAC address")
	}
	if row.Name != "" {
		im.rowOf[row.Name] = i
	}
	return nil
}

// narrowIP gives a row's address only to its own cards, if it does not have the first card of its node. It may come
// from the file of another network.
func (row *ImportRow) narrowIP(owner *Node) {
	if row.IP == nil || !owner.IP.IsValid() || slices.Contains(row.MACs, owner.HWAddr) {
		return
	}
	for _, hw := range row.MACs {
		row.cardIPs[hw] = cmp.Or(row.cardIPs[hw], *row.IP)
	}
	row.IP = nil
}

// apply computes the result of a row.
func (im *importer) apply(i int, name string) error {
	c, r := im.rows[i].Change, Imported{Outcome: ImportAdded, Node: im.s.newNode(im.actor, name)}
	old := im.known[name]
	if old != nil {
		r.Node, r.before = *old, *old
		if im.rows[i].BootIfNew || c.setsProvision() { // A repeated import must not reinstall a node.
			c.Boot = nil
		}
	}
	if err := im.s.apply(&r.Node, c, &im.groups); err != nil {
		return err
	}
	if old != nil {
		r.Outcome = ImportUnchanged
		if r.Changes = differences(old, &r.Node); len(r.Changes) > 0 {
			r.Outcome = ImportChanged
		}
	}
	im.out[i] = r
	return nil
}

// checkUnique refuses rows whose MAC or IP address another node would have after the import.
func (im *importer) checkUnique(stored []Node) {
	owners := make(map[string]*Node, len(stored)+len(im.out)) // by either kind of address
	for i := range stored {
		n := &stored[i]
		if _, imported := im.rowOf[n.Name]; !imported {
			for _, a := range append(n.MACs(), n.fixedIPs()...) {
				owners[a] = n
			}
		}
	}
	for i := range im.out {
		n := &im.out[i].Node
		if im.problems[i] != "" {
			continue
		}
		for _, hw := range n.MACs() {
			if other := owners[hw]; other != nil {
				im.refuse(i, errors.New(macInUse(other, hw)))
				break
			}
			owners[hw] = n
		}
		for _, ip := range n.fixedIPs() {
			if other := owners[ip]; other != nil {
				im.refuse(i, fmt.Errorf("node %q already has the address %s", other.Name, ip))
				break
			}
			owners[ip] = n
		}
	}
}

// place names a row for the user.
func (im *importer) place(row int) string {
	return cmp.Or(truncate.Line(im.rows[row].Origin, 120), fmt.Sprintf("entry %d", row+1))
}

// refusal returns the error that lists the first problems, or nil.
func (im *importer) refusal() error {
	const listed = 10
	if len(im.problems) == 0 {
		return nil
	}
	var lines []string
	for i, row := range slices.Sorted(maps.Keys(im.problems)) {
		if i == listed {
			lines = append(lines, fmt.Sprintf("and %d more", len(im.problems)-listed))
			break
		}
		lines = append(lines, im.place(row)+": "+truncate.Line(im.problems[row], 250))
	}
	return call.Errorf(call.Invalid, "nothing was imported:\n  %s", strings.Join(lines, "\n  "))
}

// write stores the results, each with its audit record.
func (im *importer) write(tx Tx) error {
	for i := range im.out { // free these addresses first: another node may get them
		if r := &im.out[i]; r.Outcome == ImportChanged && lostMAC(&r.before, &r.Node) {
			if err := tx.DeleteNode(r.Node.Name); err != nil {
				return err
			}
		}
	}
	now := im.s.cfg.Now().UnixMilli()
	for i := range im.out {
		r := &im.out[i]
		rec := &auditpb.Record{TimeMs: now, Actor: im.actor, Action: "node.set", Subject: r.Node.Name, Detail: strings.Join(r.Changes, " ")}
		var err error
		switch r.Outcome {
		case ImportUnchanged:
			continue
		case ImportAdded:
			rec.Action, rec.Detail = "node.add", im.rows[i].String()
			err = tx.PutNode(r.Node)
		default:
			err = save(tx, &r.before, &r.Node)
		}
		if err != nil {
			return err
		}
		rec.Detail = truncate.Bytes("imported: "+rec.Detail, maxAuditDetail)
		if err := tx.Audit(rec); err != nil {
			return err
		}
	}
	return im.groups.do(tx)
}
