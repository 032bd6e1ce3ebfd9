package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/document"
	"dominion/internal/modules/facts"
	"dominion/internal/order"
	"dominion/internal/phrase"
	"dominion/internal/ui"
	"dominion/target"
)

// minionsView holds the options of dominion minions.
type minionsView struct {
	targetFlags
	target string // empty: all
	facts  bool
	fields []string // empty: the default columns
	sort   string   // a field; a leading "-" reverses the order; empty: by name
	opt    client.Options
	narrow bool // flags narrow the target
	away   bool
	state  string // only machines in this state; empty: all
}

func (v *minionsView) register(cmd *cobra.Command) {
	v.targetFlags.register(cmd)
	registerTreeFlag(cmd)
	fl := cmd.Flags()
	fl.BoolVar(&v.away, "away", false, "only machines that are not connected")
	fl.BoolVar(&v.facts, "facts", false, "show all facts of each machine")
	fl.StringSliceVar(&v.fields, "fields", nil, "show these `FIELDS`, separated by commas (default: name to note)")
	fl.StringVar(&v.sort, "sort", "", "sort by `FIELD`; -FIELD reverses (default name)")
	for flag, f := range map[string]cobra.CompletionFunc{"fields": completeFields, "sort": completeSort} {
		if err := cmd.RegisterFlagCompletionFunc(flag, f); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

// minionField is a column of a list of machines.
type minionField struct {
	name  string
	value func(d *minionDoc) any // returns nil if the machine has no value
}

func minionColumns() []minionField {
	text := func(s string) any {
		if s == "" {
			return nil
		}
		return s
	}
	when := func(t *time.Time) any {
		if t == nil {
			return nil
		}
		return *t
	}
	return []minionField{
		{"name", func(d *minionDoc) any { return d.Name }},
		{"state", func(d *minionDoc) any { return d.state() }},
		{"since", func(d *minionDoc) any { return when(d.Since) }},
		{"last_seen", func(d *minionDoc) any { return when(d.LastSeen) }},
		{"version", func(d *minionDoc) any { return text(d.Version) }},
		{"address", func(d *minionDoc) any { return text(d.Address) }},
		{"note", func(d *minionDoc) any { return text(d.note()) }},
		{"dial_address", func(d *minionDoc) any { return text(d.DialAddress) }},
		{"fingerprint", func(d *minionDoc) any { return text(d.Fingerprint) }},
		{"cert_expires", func(d *minionDoc) any { return when(d.CertExpires) }},
		{"facts_at", func(d *minionDoc) any { return when(d.FactsAt) }},
		{"overlord", func(d *minionDoc) any { return d.Overlord }},
		{"groups", func(d *minionDoc) any { return append([]any{}, d.groups...) }},
		{"via", func(d *minionDoc) any { return text(d.via) }},
	}
}

const usualFields = 7 // the default columns are the first 7 of minionColumns

func minionFields() []string {
	var out []string
	for _, f := range minionColumns() {
		out = append(out, f.name)
	}
	return out
}

func (d *minionDoc) state() string {
	if d.Cloned {
		return "cloned"
	}
	if d.Connected {
		return "connected"
	}
	if d.unreachable {
		return "unreachable"
	}
	return "lost"
}

// note returns the text of the NOTE column.
func (d *minionDoc) note() string {
	var words []string
	if d.Overlord {
		words = append(words, "overlord")
	}
	if d.DialAddress != "" {
		words = append(words, "dialled at "+d.DialAddress)
	}
	if d.Problem != "" {
		words = append(words, d.Problem)
	}
	return strings.Join(words, "; ")
}

// settle validates the flags.
func (v *minionsView) settle(cmd *cobra.Command) error {
	if err := v.set(cmd, &v.opt); err != nil {
		return err
	}
	v.narrow = v.targetFlags.narrow(cmd)
	if cmd.Flags().Changed("fields") && len(v.fields) == 0 {
		return Usagef("--fields: give names, separated by commas: %s, or facts.NAME", strings.Join(minionFields(), ", "))
	}
	for _, name := range append(slices.Clone(v.fields), strings.TrimPrefix(v.sort, "-")) {
		if _, err := fieldOf(name); name != "" && err != nil {
			return err
		}
	}
	return nil
}

// fieldOf returns the column with that name. A fact must be one that this program knows.
func fieldOf(name string) (minionField, error) {
	for _, f := range minionColumns() {
		if f.name == name {
			return f, nil
		}
	}
	path, ok := strings.CutPrefix(name, "facts.")
	if !ok {
		return minionField{}, Usagef("there is no field %q; there are %s, and facts.NAME", name, strings.Join(minionFields(), ", "))
	}
	if !slices.Contains(factPaths(), name) {
		return minionField{}, Usagef("there is no fact %q; there are %s", name, strings.Join(factPaths(), ", "))
	}
	keys := strings.Split(path, ".")
	return minionField{name, func(d *minionDoc) any { return factOf(d.Facts, keys) }}, nil
}

// factPaths returns the names of all facts, with a dot before each nested name.
func factPaths() []string {
	var out []string
	for _, f := range facts.Schema() {
		out = append(out, "facts."+f.Name)
		if f.Type == "object" {
			for _, in := range f.Fields {
				out = append(out, "facts."+f.Name+"."+in.Name)
			}
		}
	}
	return out
}

// factOf returns the value at a path of the facts, or nil.
func factOf(doc []byte, keys []string) any {
	dec := json.NewDecoder(bytes.NewReader(doc))
	dec.UseNumber()
	var v any
	if dec.Decode(&v) != nil {
		return nil
	}
	for _, k := range keys {
		m, ok := v.(map[string]any)
		if !ok {
			return nil
		}
		v = m[k]
	}
	return v
}

// request builds the request for the overlord. If flags narrow the target, it resolves that first.
func (v *minionsView) request(ctx context.Context, conn *client.Conn, tell func(string, ...any)) (*apipb.MinionsRequest, error) {
	req := &apipb.MinionsRequest{Target: v.target, Exclude: v.exclude, Facts: v.facts}
	for _, name := range append(slices.Clone(v.fields), v.sort) {
		req.Facts = req.Facts || strings.Contains(name, "facts.")
	}
	if !v.narrow {
		return req, nil
	}
	expr := cmp.Or(v.target, "*")
	v.opt.OnResolve = func(r client.Resolved) { order.TellFiltered(tell, &v.opt, r) }
	c, err := conn.Target(expr, v.opt)
	if err != nil {
		return nil, err
	}
	resolve := c.Resolve
	if v.opt.Delegate {
		resolve = c.ResolveTree
	}
	r, err := resolve(ctx)
	if err != nil {
		return nil, err
	}
	req.Target, req.Narrow, req.Among = expr, true, target.Fold(slices.Concat(r.Names, r.Unknown, r.Conflicts))
	return req, nil
}

func (v *minionsView) show(a *App, docs []minionDoc) error {
	if err := v.order(docs); err != nil {
		return err
	}
	if a.Output == OutText && v.facts {
		for _, d := range docs {
			g := &client.Group{Names: []string{d.Name}, Status: call.Answered, Output: d.Facts}
			if a.OutTerm {
				g.Output = withShortSizes(g.Output)
			}
			if len(d.Facts) == 0 {
				g.Output = d.explainNoFacts()
			}
			if err := a.Write([]byte(renderGroup(g, a.fitted(ui.ResultLines), a.painter()))); err != nil {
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
		head[i] = strings.ToUpper(strings.ReplaceAll(c.name, "_", " "))
		if strings.HasPrefix(c.name, "facts.") {
			head[i] = strings.ToUpper(strings.TrimPrefix(c.name, "facts."))
		}
	}
	cells := func(d minionDoc) []string {
		row := make([]string, len(columns))
		for i, c := range columns {
			row[i] = cell(c.value(&d))
			if n, err := strconv.ParseUint(row[i], 10, 64); err == nil && a.OutTerm && strings.HasSuffix(c.name, "_bytes") {
				row[i] = ui.ShortSize(n)
			}
		}
		return row
	}
	if len(v.fields) == 0 && a.Output != OutText && v.opt.Delegate {
		return List(a, "minions", treeMinionDocs(docs), nil, nil)
	}
	if len(v.fields) == 0 || a.Output == OutText {
		return List(a, "minions", docs, head, cells)
	}
	rows := make([]fieldsDoc, len(docs))
	for i := range docs {
		for _, c := range columns {
			rows[i] = append(rows[i], fieldDoc{c.name, c.value(&docs[i])})
		}
	}
	if a.csv {
		return ui.WriteCSV(a.Stdout, rows, v.fields)
	}
	return List(a, "minions", rows, nil, nil)
}

// chooseColumns returns the columns of --fields, or the default ones.
func (v *minionsView) chooseColumns() (columns []minionField, err error) {
	names := v.fields
	if len(names) == 0 {
		names = minionFields()[:usualFields]
		if v.opt.Delegate {
			names = slices.Insert(names, usualFields-1, "via") // the note is free text, so it stays last
		}
	}
	for _, name := range names {
		f, err := fieldOf(name)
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
		text, err := document.Marshal(v)
		if err != nil {
			return nil, err
		}
		b = strconv.AppendQuote(b, f.name)
		b = append(append(b, ':'), text...)
	}
	return append(b, '}'), nil
}

// cell formats a value for a table.
func cell(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case time.Time:
		return phrase.Stamp(v.UnixMilli())
	case bool:
		return map[bool]string{true: "yes", false: "no"}[v]
	case json.Number:
		return v.String()
	case []any:
		var words []string
		for _, w := range v {
			if _, ok := w.(map[string]any); ok {
				return fmt.Sprintf("%d listed", len(v))
			}
			words = append(words, cell(w))
		}
		return strings.Join(words, ",")
	case map[string]any:
		return phrase.Plural(len(v), "field")
	}
	return fmt.Sprint(v)
}

// order sorts machines by --sort. Those without the field come last, and ties stay in name order.
func (v *minionsView) order(docs []minionDoc) error {
	if v.sort == "" {
		return nil
	}
	name, down := strings.CutPrefix(v.sort, "-")
	f, err := fieldOf(name)
	if err != nil {
		return err
	}
	keys := make(map[[2]string]any, len(docs)) // two overlords may have machines of one name
	for i := range docs {
		keys[[2]string{docs[i].Name, docs[i].via}] = f.value(&docs[i])
	}
	slices.SortStableFunc(docs, func(a, b minionDoc) int {
		x, y := keys[[2]string{a.Name, a.via}], keys[[2]string{b.Name, b.via}]
		switch {
		case x == nil || y == nil:
			return ui.CompareBool(x == nil, y == nil)
		case down:
			return compareValues(y, x)
		}
		return compareValues(x, y)
	})
	return nil
}

// compareValues compares times, numbers and booleans by value, and everything else as text.
func compareValues(x, y any) int {
	if a, ok := x.(time.Time); ok {
		if b, ok := y.(time.Time); ok {
			return a.Compare(b)
		}
	}
	if a, ok := x.(json.Number); ok {
		if b, ok := y.(json.Number); ok {
			return compareNumbers(a, b)
		}
	}
	if a, ok := x.(bool); ok {
		if b, ok := y.(bool); ok {
			return ui.CompareBool(a, b)
		}
	}
	return cmp.Compare(cell(x), cell(y))
}

func compareNumbers(a, b json.Number) int {
	x, xerr := a.Int64()
	y, yerr := b.Int64()
	if xerr == nil && yerr == nil {
		return cmp.Compare(x, y)
	}
	f, _ := a.Float64() // every JSON number parses, at worst as infinity
	g, _ := b.Float64()
	return cmp.Compare(f, g)
}
