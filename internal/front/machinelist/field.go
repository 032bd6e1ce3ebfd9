package machinelist

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/front/ui"
	"dominion/internal/machine/label"
	"dominion/internal/modules/facts"
	"dominion/internal/text/phrase"
)

// Field is a column of a list of machines.
type Field struct {
	Name  string
	Value func(d *Machine) any // returns nil if the machine has no value
}

func ownFields() []Field {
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
	return []Field{
		{"name", func(d *Machine) any { return d.Name }},
		{"state", func(d *Machine) any { return d.State() }},
		{"since", func(d *Machine) any { return when(d.Since) }},
		{"last_seen", func(d *Machine) any { return when(d.LastSeen) }},
		{"version", func(d *Machine) any { return text(d.Version) }},
		{"address", func(d *Machine) any { return text(d.Address) }},
		{"note", func(d *Machine) any { return text(d.Note()) }},
		{"dial_address", func(d *Machine) any { return text(d.DialAddress) }},
		{"fingerprint", func(d *Machine) any { return text(d.Fingerprint) }},
		{"cert_expires", func(d *Machine) any { return when(d.CertExpires) }},
		{"facts_at", func(d *Machine) any { return when(d.FactsAt) }},
		{"overlord", func(d *Machine) any { return d.Overlord }},
		{"groups", func(d *Machine) any { return listOf(d.Groups) }},
		{"via", func(d *Machine) any { return text(d.Via) }},
		{"labels", func(d *Machine) any { return label.Merge(d.Labels, label.Set{}) }},
	}
}

// FieldNames returns the names of the fields that are no facts.
func FieldNames() []string {
	var out []string
	for _, f := range ownFields() {
		out = append(out, f.Name)
	}
	return out
}

// FieldOf returns the column with that name. A fact must be one that this program knows.
func FieldOf(name string) (Field, error) {
	for _, f := range ownFields() {
		if f.Name == name {
			return f, nil
		}
	}
	if key, ok := strings.CutPrefix(name, label.Prefix); ok {
		return Field{name, func(d *Machine) any {
			if value, has := d.Labels[key]; has {
				return value
			}
			return nil
		}}, label.CheckKey(key)
	}
	path, ok := strings.CutPrefix(name, "facts.")
	if !ok {
		return Field{}, fmt.Errorf("unknown field %q; available: %s, labels.KEY and facts.NAME",
			name, strings.Join(FieldNames(), ", "))
	}
	if !slices.Contains(FactPaths(), name) && !strings.HasPrefix(path, "site.") {
		return Field{}, fmt.Errorf("unknown fact %q; available: %s", name, strings.Join(FactPaths(), ", "))
	}
	keys := strings.Split(path, ".")
	return Field{name, func(d *Machine) any { return factOf(d.Facts, keys) }}, nil
}

// FactPaths returns the names of all facts, with a dot before each nested name.
func FactPaths() []string {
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

// LabelPaths returns the fields of the labels that some of the machines have, sorted.
func LabelPaths(machines []Machine) (paths []string) {
	keys := make(label.Set)
	for i := range machines {
		maps.Copy(keys, machines[i].Labels)
	}
	for _, key := range keys.Keys() {
		paths = append(paths, label.Prefix+key)
	}
	return paths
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

// Cell formats a value for a table.
func Cell(v any) string {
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
			words = append(words, Cell(w))
		}
		return strings.Join(words, ",")
	case map[string]any:
		return phrase.Plural(len(v), "field")
	}
	return fmt.Sprint(v)
}

// Sort sorts machines by a field; a leading "-" reverses the order. Those without the field come last, and ties stay in name order.
func Sort(docs []Machine, by string) error {
	if by == "" {
		return nil
	}
	name, down := strings.CutPrefix(by, "-")
	f, err := FieldOf(name)
	if err != nil {
		return err
	}
	keys := make(map[[2]string]any, len(docs)) // two overlords may have machines of one name
	for i := range docs {
		keys[[2]string{docs[i].Name, docs[i].Via}] = f.Value(&docs[i])
	}
	slices.SortStableFunc(docs, func(a, b Machine) int {
		x, y := keys[[2]string{a.Name, a.Via}], keys[[2]string{b.Name, b.Via}]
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
	return cmp.Compare(Cell(x), Cell(y))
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

func listOf(words []string) []any {
	list := make([]any, len(words))
	for i, word := range words {
		list[i] = word
	}
	return list
}
