package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const machinesPerPage = 50

type machinesPage struct {
	Query   query
	Problem string
	Fleet   int // It counts all machines.
	Columns []column
	Rows    []machineRow
	Pager   pager
	// Target and Where name all machines that the search has found.
	Target, Where string
	Groups        []string
	Command       string
	// Mistakes are the likely mistakes in Where.
	Mistakes []string
}

type column struct {
	Name, Label string
	Shown       bool
	Order       string // It is "ascending" or "descending" if the list is sorted by the column.
	Sort        string // This address sorts by the column, or reverses the order.
}

type machineRow struct {
	machinelist.Machine
	Cells []machineCell
}

type machineCell struct {
	Field, Text string
	Time        *time.Time
}

func (c *Console) showMachines(ctx context.Context, r *request) (view, error) {
	v := view{template: "machines", title: "Machines", section: "machines"}
	l, err := r.listMachinesWith(ctx, strings.TrimPrefix(r.query.Get("sort"), "-"))
	if err != nil {
		return v, err
	}
	d := &machinesPage{Query: r.query, Fleet: len(l.Machines), Groups: slices.Sorted(maps.Keys(l.groups))}
	mistakes := &mistake.Collector{Warn: func(text string) { d.Mistakes = append(d.Mistakes, text) }}
	found, err := c.searchMachines(mistake.WithCollector(ctx, mistakes), l, d)
	if err = cmp.Or(err, machinelist.Sort(found, r.query.Get("sort"))); err != nil {
		d.Problem = describeError(err)
	}
	if d.Where != "" {
		v.every = max(slowPages, l.pause())
	}
	fields := d.chooseColumns(l)
	d.Command = c.commandLine(d.commandWords(fields, l.Tree != nil)...)
	if r.query.Get("state")+r.query.Get("via") != "" {
		d.Target, d.Where = foldMachines(found), ""
	}
	found, d.Pager = cutPage(r.query, found, machinesPerPage)
	isFact := func(f machinelist.Field) bool { return strings.HasPrefix(f.Name, "facts.") }
	if found, err = c.completeRows(ctx, l, found, slices.ContainsFunc(fields, isFact)); err != nil {
		return v, err
	}
	for _, m := range found {
		d.Rows = append(d.Rows, newMachineRow(m, fields))
	}
	v.data = d
	return v, nil
}

func foldMachines(machines []machinelist.Machine) string {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.Name
	}
	return target.Fold(names)
}

// readSearch takes what was typed as a condition, as a target, or as parts of names.
func readSearch(text string) (expr, condition string) {
	switch text = strings.TrimSpace(text); {
	case text == "":
		return "*", ""
	case strings.HasPrefix(text, "facts.") || strings.HasPrefix(text, label.Prefix) || strings.ContainsAny(text, `=<>("'`):
		return "*", text
	case strings.ContainsAny(text, "*?[,;@!&/"):
		return text, ""
	}
	return "*" + strings.Join(strings.Fields(text), "*,*") + "*", ""
}

// searchMachines returns the machines that fit the address. The overlord evaluates conditions, and groups that the list
// lacks or that a silent sub-overlord may have changed.
func (c *Console) searchMachines(ctx context.Context, l *machineList, d *machinesPage) ([]machinelist.Machine, error) {
	d.Target, d.Where = readSearch(d.Query.Get("q"))
	names, err := l.match(d.Target, l.names)
	isSilent := func(o *apipb.TreeOverlord) bool { return o.GetProblem() != "" }
	hasSilentSite := slices.ContainsFunc(l.Tree.GetSummary().GetOverlords(), isSilent)
	mayBeUndecided := hasSilentSite && strings.Contains(d.Target, "@")
	if d.Where != "" || mayBeUndecided || errors.Is(err, target.ErrGroup) {
		mistake.Report(ctx, where.FindTextOrderings(d.Where)...)
		names, err = c.resolveInTree(ctx, l, d)
	}
	var found []machinelist.Machine
	state, via, at := phrase.ForPeople.MachineState(d.Query.Get("state")), d.Query.Get("via"), 0
	for _, m := range l.Machines {
		var named bool
		at, named = target.Seek(names, m.Name, at)
		if named && (state == "" || state == stateOf(m)) && (via == "" || via == cmp.Or(m.Via, "/")) {
			found = append(found, m)
		}
	}
	return found, err
}

// resolveInTree returns the machines of a search. It names the undecided ones in d.Problem, so nobody can pick them.
func (c *Console) resolveInTree(ctx context.Context, l *machineList, d *machinesPage) ([]string, error) {
	resolve := c.conn.Fleet.Resolve
	if l.Tree != nil {
		resolve = c.conn.Tree.Resolve
	}
	resp, err := resolve(ctx, &apipb.ResolveRequest{Target: d.Target, Where: d.Where})
	if call.CodeOf(err) == call.NoMatch {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	mistake.Report(ctx, resp.GetWhereMistakes()...)

	var found client.Resolved
	found.Unknown, _ = target.Unfold(resp.GetUnknown()) // The client has validated the answer.
	found.Unjudged, _ = target.Unfold(resp.GetUnjudged())
	found.Silent, _ = target.Unfold(resp.GetSilent())
	if undecided := order.ListUndecided(found); len(undecided) > 0 {
		d.Problem = "Some machines are " + order.DescribeUndecided(undecided, found.Silent)
	}
	return target.Unfold(resp.GetNames())
}

// chooseColumns fills in the columns, and returns the fields of those that are shown.
func (d *machinesPage) chooseColumns(l *machineList) (fields []machinelist.Field) {
	chosen := d.Query.Values["column"]
	if len(chosen) == 0 {
		chosen = []string{"state", "since", "version", "address", "groups", "facts.os", "note"}
		if len(l.below) > 0 {
			chosen = append(chosen, "via")
		}
		if len(l.labels) > 0 {
			chosen = append(chosen, "labels")
		}
	}
	names := slices.Concat(machinelist.FieldNames(), l.labels[:min(len(l.labels), label.PerMachine)], machinelist.FactPaths())
	names = append(slices.DeleteFunc(names, func(name string) bool { return name == "note" }), "note")
	for _, name := range names {
		col := column{Name: name, Shown: name == "name" || slices.Contains(chosen, name), Sort: d.Query.With("sort", name)}
		col.Label = strings.NewReplacer("facts.", "", label.Prefix, "", "_bytes", "", "_", " ", ".", " ").Replace(name)
		switch cmp.Or(d.Query.Get("sort"), "name") {
		case name:
			col.Order, col.Sort = "ascending", d.Query.With("sort", "-"+name)
		case "-" + name:
			col.Order = "descending"
		}
		if f, err := machinelist.FieldOf(name); err == nil && col.Shown {
			fields = append(fields, f)
		}
		d.Columns = append(d.Columns, col)
	}
	return fields
}

func newMachineRow(m machinelist.Machine, fields []machinelist.Field) machineRow {
	row := machineRow{Machine: m}
	for _, f := range fields[1:] { // The name is the row's heading.
		value := f.Value(&m)
		cell := machineCell{Field: f.Name, Text: ui.Shorten(machinelist.Cell(value), 120), Time: momentOf(value)}
		if n, err := strconv.ParseUint(cell.Text, 10, 63); err == nil && strings.HasSuffix(f.Name, "_bytes") {
			cell.Text = formatBytes(n)
		}
		row.Cells = append(row.Cells, cell)
	}
	return row
}

func (d *machinesPage) commandWords(fields []machinelist.Field, tree bool) []string {
	words := []string{"machines"}
	if d.Target != "*" {
		words = append(words, d.Target)
	}
	var names []string
	for _, f := range fields {
		names = append(names, f.Name)
	}
	if !d.Query.Has("column") {
		names = nil
	}
	state := phrase.ForPeople.MachineState(d.Query.Get("state"))
	if tree && state == "offline" {
		state = "lost" // The command's offline includes unknown machines.
	}
	words = appendFlags(words, "--where", d.Where, "--state", state, "--sort", d.Query.Get("sort"),
		"--fields", strings.Join(names, ","))
	if tree {
		words = append(words, "--delegate")
	}
	return words
}

// appendFlags appends each pair of a flag and its value, unless the value is empty.
func appendFlags(words []string, pairs ...string) []string {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			words = append(words, pair...)
		}
	}
	return words
}

// readPicked returns the target of a form: the machines that were picked, or else its own.
func readPicked(form url.Values) string {
	if names, err := target.ReadList(form.Get("picked")); err == nil && len(names) > 0 {
		return target.Fold(names)
	}
	return strings.TrimSpace(form.Get("target"))
}

func (c *Console) addToGroup(ctx context.Context, r *request) (outcome, error) {
	name, err := target.GroupName(strings.TrimPrefix(strings.TrimSpace(r.PostForm.Get("group")), "@"))
	if err != nil {
		return outcome{}, err
	}
	members := readPicked(r.PostForm)
	q := Question{Command: c.commandLine("group", "add", name, members), Summary: "add machines to the group " + name}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	ask := &apipb.SetGroupRequest{Name: name, Members: members, Mode: apipb.SetGroupRequest_ADD}
	done, err := admin.ChangeGroup(ctx, c.conn, ask, false)
	if done.GetUnchanged() {
		mistake.Note(ctx, admin.DescribeUnchanged("the group "+name))
	}
	return q.reportLine("@"+name+" has "+phrase.Count(int(done.GetGroup().GetCount()), "machine"), err)
}
