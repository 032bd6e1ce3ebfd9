package console

import (
	"cmp"
	"context"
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
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const (
	machinesPerPage = 50
	maxLinkedNames  = 4000 // A link or a command line has at most so many bytes of folded names.
)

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
	// Omissions say what the list lacks, in the words of the command.
	Omissions notes
	// Undecided has the machines whose sub-overlord did not say whether they match. Nobody can pick them.
	Undecided nameset.Set
	HasSites  bool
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
	d.HasSites = l.Tree != nil
	mistakes := &mistake.Collector{Warn: func(text string) { d.Mistakes = append(d.Mistakes, text) }}
	found, err := c.searchMachines(mistake.WithCollector(ctx, mistakes), l, d)
	if err = cmp.Or(err, machinelist.Sort(found, r.query.Get("sort"))); err != nil {
		d.Problem = describeError(err)
	}
	if d.asksOverlord() {
		v.every = max(slowPages, l.pause())
	}
	fields := d.chooseColumns(l)
	words := d.filterWords(found)
	if words != nil {
		d.Command = c.commandLine(append(words, d.layoutWords(fields)...)...)
	}
	if r.query.Get("state")+r.query.Get("via") != "" {
		d.Target = listNames(found).Without(d.Undecided).String()
		d.Where = ""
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

func listNames(machines []machinelist.Machine) nameset.Set {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.Name
	}
	return nameset.Of(names...)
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

// searchMachines returns the machines that fit the address.
func (c *Console) searchMachines(ctx context.Context, l *machineList, d *machinesPage) ([]machinelist.Machine, error) {
	d.Target, d.Where = readSearch(d.Query.Get("q"))
	names, err := c.resolveSearch(ctx, l, d)
	for _, gap := range machinelist.DescribeGaps(l.Tree.GetSummary()) {
		d.Omissions.Tell("%s", gap)
	}

	var found []machinelist.Machine
	state, via, at := d.readState(), d.Query.Get("via"), 0
	for _, m := range l.Machines {
		var named bool
		at, named = target.Seek(names, m.Name, at)
		countsAsOffline := state == "offline" && !m.Connected
		hasState := state == "" || state == stateOf(m) || countsAsOffline
		isAtSite := via == "" || via == cmp.Or(m.Via, "/")
		if named && hasState && isAtSite {
			found = append(found, m)
		}
	}
	return found, err
}

// readState returns the state that the address asks for. As for the command, offline includes unknown.
func (d *machinesPage) readState() string { return phrase.ForPeople.MachineState(d.Query.Get("state")) }

// asksOverlord reports whether the search has a condition, a group or an exclusion. The list only matches names.
func (d *machinesPage) asksOverlord() bool {
	return d.Where != "" || strings.ContainsAny(d.Target, "@!")
}

// resolveSearch returns the sorted names that a search lists, and fills in its omissions.
func (c *Console) resolveSearch(ctx context.Context, l *machineList, d *machinesPage) ([]string, error) {
	known, err := l.resolve(d.Target, l.names)
	found := client.Resolved{Names: known.Names, Unknown: known.Unknown}
	if d.asksOverlord() {
		opt := client.Options{Where: d.Where}
		opt.SetDelegate(l.Tree != nil)
		found, err = order.ResolveList(ctx, c.conn, d.Target, opt, d.Omissions.Tell)
	}
	if call.CodeOf(err) == call.NoMatch { // The error names the machines that the condition cannot judge.
		d.Omissions.Tell("%s", describeError(err))
		return nil, nil
	}

	d.Undecided = nameset.Of(order.ListUndecided(found)...)
	if d.Where == "" && d.Undecided.Len() == 0 && len(found.Silent) > 0 {
		d.Omissions.Tell("%s", order.DescribeSilent(found.Silent))
	}
	if missing := order.ListMissing(found); len(missing) > 0 {
		d.Omissions.Tell("no machine is named %s", target.Fold(missing))
	}
	return nameset.Sort(slices.Concat(found.Names, found.Conflicts, d.Undecided.List())), err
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
		if f.Name == "groups" { // A cell wraps only at spaces.
			cell.Text = strings.ReplaceAll(cell.Text, ",", ", ")
		}
		row.Cells = append(row.Cells, cell)
	}
	return row
}

// filterWords returns the start of the command that lists the machines found, or nil if there is no such command.
func (d *machinesPage) filterWords(found []machinelist.Machine) []string {
	words := []string{"machines"}
	if d.Query.Get("via") != "" { // The command has no flag for a site.
		names := listNames(found).String()
		if names == "" || len(names) > maxLinkedNames {
			return nil
		}
		return append(words, names)
	}

	if d.Target != "*" {
		words = append(words, d.Target)
	}
	return appendFlags(words, "--where", d.Where, "--state", d.readState())
}

// layoutWords returns the rest of the command.
func (d *machinesPage) layoutWords(fields []machinelist.Field) []string {
	var names []string
	if d.Query.Has("column") {
		for _, f := range fields {
			names = append(names, f.Name)
		}
	}
	words := appendFlags(nil, "--sort", d.Query.Get("sort"), "--fields", strings.Join(names, ","))
	if d.HasSites {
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
