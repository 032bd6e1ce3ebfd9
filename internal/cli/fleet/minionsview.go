package fleet

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/nameset"
	"dominion/internal/text/plainjson"
	"dominion/internal/work/mistake"
)

// minionsView holds the options of dominion machines.
type minionsView struct {
	cli.TargetFlags
	target string // empty: all
	facts  bool
	fields []string // empty: the default columns
	sort   string   // a field; a leading "-" reverses the order; empty: by name
	opt    client.Options
	narrow bool // flags narrow the target
	away   bool
	state  string // only machines in this state; empty: all

	details       bool // details adds groups and labels to the table, and the facts below it.
	keepsUnjudged bool // request also names the machines that the condition cannot judge.

	undecided nameset.Set // undecided has the machines that may match, but whose sub-overlord did not say so.
}

func (v *minionsView) register(a *app, cmd *cobra.Command) {
	v.TargetFlags.Register(cmd)
	registerTreeFlag(cmd)
	fl := cmd.Flags()
	fl.BoolVar(&v.away, "offline", false, "only machines that are not online")
	fl.BoolVar(&v.details, "details", false, "also show groups, labels and facts; the same as machines show")
	fl.BoolVar(&v.facts, "facts", false, "show all facts of each machine")
	fl.StringSliceVar(&v.fields, "fields", nil,
		"show these `FIELDS`, separated by commas (default: name, state, since, last_seen, version, address, note)")
	fl.StringVar(&v.sort, "sort", "", "sort by `FIELD`; -FIELD reverses the order (default name)")
	for flag, f := range map[string]cobra.CompletionFunc{"fields": a.completeFields, "sort": a.completeSort} {
		if err := cmd.RegisterFlagCompletionFunc(flag, f); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

const usualFields = 7 // the default columns are the first 7 of machinelist.FieldNames

// settle validates the flags.
func (v *minionsView) settle(a *app, cmd *cobra.Command) error {
	v.facts = v.facts || v.details
	if v.details && a.Output == cli.OutText && !cmd.Flags().Changed("fields") {
		v.fields = strings.Fields("name state since version address groups labels note")
	}
	if err := v.Set(cmd, &v.opt); err != nil {
		return err
	}
	v.narrow = v.TargetFlags.Narrow(cmd)
	if cmd.Flags().Changed("fields") && len(v.fields) == 0 {
		return cli.Usagef("--fields: specify field names, separated by commas: %s, or facts.NAME",
			strings.Join(machinelist.FieldNames(), ", "))
	}
	for _, name := range append(slices.Clone(v.fields), strings.TrimPrefix(v.sort, "-")) {
		if _, err := machinelist.FieldOf(name); name != "" && err != nil {
			return cli.Usagef("%v", err)
		}
	}
	return nil
}

// request builds the request for the overlord. If flags narrow the target, it resolves that first.
func (v *minionsView) request(ctx context.Context, conn *client.Conn, tell func(string, ...any)) (*apipb.MinionsRequest, error) {
	req := &apipb.MinionsRequest{Target: v.target, Exclude: v.Exclude, Facts: v.facts}
	for _, name := range append(slices.Clone(v.fields), v.sort) {
		req.Facts = req.Facts || strings.Contains(name, "facts.")
	}
	expr := cmp.Or(v.target, "*")
	if !v.narrow {
		_, err := mistake.CheckTarget(ctx, expr, v.Exclude, mistake.AskTree(conn.Fleet, conn.Tree)...)
		return req, err
	}
	r, err := order.ResolveList(ctx, conn, expr, v.opt, tell)
	if err != nil {
		return nil, err
	}
	v.undecided = nameset.Of(order.ListUndecided(r)...)

	among := slices.Concat(r.Names, r.Unknown, r.Conflicts)
	if v.keepsUnjudged {
		among = append(among, r.Unjudged...)
	}
	req.Target = expr
	req.Narrow = true
	req.Among = nameset.Of(among...).String()
	return req, nil
}

func (v *minionsView) show(a *app, docs []machinelist.Machine) error {
	if err := machinelist.Sort(docs, v.sort); err != nil {
		return err
	}
	if a.Output == cli.OutText && v.details {
		table := minionsView{fields: v.fields, sort: v.sort}
		if err := cmp.Or(table.show(a, docs), a.Text("\n")); err != nil {
			return err
		}
	}
	if a.Output == cli.OutText && v.facts {
		for _, d := range docs {
			g := &client.Group{Names: []string{d.Name}, Status: call.Answered, Output: d.Facts}
			if a.OutTerm {
				g.Output = ui.WithShortSizes(g.Output)
			}
			if len(d.Facts) == 0 {
				g.Output = explainNoFacts(&d)
			}
			text := jobview.RenderGroup(g, jobview.FitTables(a.App, ui.ResultLines), a.Painter(), a.Wording())
			if err := a.Write([]byte(text)); err != nil {
				return err
			}
		}
		return nil
	}
	columns, err := v.chooseColumns()
	if err != nil {
		return err
	}
	head := make([]string, len(columns))
	for i, c := range columns {
		head[i] = strings.ToUpper(strings.ReplaceAll(c.Name, "_", " "))
		if _, path, ok := strings.Cut(c.Name, "."); ok {
			head[i] = strings.ToUpper(path)
		}
	}
	cells := func(d machinelist.Machine) []string {
		row := make([]string, len(columns))
		for i, c := range columns {
			row[i] = machinelist.Cell(c.Value(&d))
			if c.Name == "state" {
				row[i] = a.Wording().MachineState(row[i])
			}
			if n, err := strconv.ParseUint(row[i], 10, 64); err == nil && a.OutTerm && strings.HasSuffix(c.Name, "_bytes") {
				row[i] = ui.ShortSize(n)
			}
		}
		return row
	}
	if len(v.fields) == 0 && a.Output != cli.OutText && v.opt.Delegate {
		return cli.List(a.App, "minions", treeMinionDocs(docs, v.undecided), nil, nil)
	}
	if len(v.fields) == 0 || a.Output == cli.OutText {
		return cli.List(a.App, "minions", docs, head, cells)
	}
	rows := make([]fieldsDoc, len(docs))
	for i := range docs {
		for _, c := range columns {
			value := c.Value(&docs[i])
			if a.CSV && c.Name == "labels" {
				value = machinelist.Cell(value)
			}
			rows[i] = append(rows[i], fieldDoc{c.Name, value})
		}
	}
	if a.CSV {
		return ui.WriteCSV(a.Stdout, rows, v.fields)
	}
	return cli.List(a.App, "minions", rows, nil, nil)
}

// chooseColumns returns the columns of --fields, or the default ones.
func (v *minionsView) chooseColumns() (columns []machinelist.Field, err error) {
	names := v.fields
	if len(names) == 0 {
		names = machinelist.FieldNames()[:usualFields]
		if v.opt.Delegate {
			names = slices.Insert(names, usualFields-1, "via") // the note is free text, so it stays last
		}
	}
	for _, name := range names {
		f, err := machinelist.FieldOf(name)
		if err != nil {
			return nil, err
		}
		columns = append(columns, f)
	}
	return columns, nil
}

// fieldsDoc is a JSON object whose members keep their order.
type fieldsDoc []fieldDoc

type fieldDoc struct {
	name  string
	value any
}

// MarshalJSON implements json.Marshaler.
func (d fieldsDoc) MarshalJSON() ([]byte, error) {
	b := []byte{'{'}
	for i, f := range d {
		if i > 0 {
			b = append(b, ',')
		}
		v := f.value
		if t, ok := v.(time.Time); ok {
			v = t.UTC()
		}
		text, err := plainjson.Marshal(v)
		if err != nil {
			return nil, err
		}
		b = strconv.AppendQuote(b, f.name)
		b = append(append(b, ':'), text...)
	}
	return append(b, '}'), nil
}

// completeFields completes the last field of a comma-separated list.
func (a *app) completeFields(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	head := word[:strings.LastIndexByte(word, ',')+1]
	return cli.WithPrefix(a.listFields(cmd, word[len(head):]), head, word[len(head):]), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

func (a *app) listFields(cmd *cobra.Command, typed string) []string {
	return slices.Concat(machinelist.FieldNames(), machinelist.FactPaths(), a.CompleteLabelPaths(cmd, typed))
}

// completeSort completes a field, with or without a leading "-".
func (a *app) completeSort(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	typed, down := strings.CutPrefix(word, "-")
	head := ""
	if down {
		head = "-"
	}
	return cli.WithPrefix(a.listFields(cmd, typed), head, typed), cobra.ShellCompDirectiveNoFileComp
}
