package ui

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"

	"dominion/internal/front/document"
	"dominion/internal/text/input"
	"dominion/internal/text/plainjson"
	"dominion/internal/work/steps"
)

// maxCSVColumns limits the columns that machines' answers can create.
const maxCSVColumns = 1024

// sheet is a table whose columns are the keys of JSON objects, nested ones joined by dots.
type sheet struct {
	columns []string
	omitted []string          // These keys get no column.
	row     map[string]string // row has the cells of the current row, by column.
}

// ColumnsOf returns the JSON keys of a row's flat fields, so the header does not depend on the data. A field
// with the tag csv:"optional" is the exception: its column comes last, if a row has a value.
func ColumnsOf(t reflect.Type) (columns []string) {
	if t.Kind() != reflect.Struct {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		if f.Tag.Get("csv") == "optional" {
			continue
		}
		of := f.Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		nested := of.Kind() == reflect.Map || of == reflect.TypeFor[json.RawMessage]() || of.Kind() == reflect.Struct && of != reflect.TypeFor[time.Time]()
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" && !nested {
			columns = append(columns, name)
		}
	}
	return columns
}

// WriteCSV writes a list, the results of a job, or any other document as CSV (RFC 4180). It reads the document twice,
// first for the columns, so that it need not keep the rows.
func WriteCSV(out io.Writer, doc any, columns []string) error {
	s := sheet{columns: columns, row: make(map[string]string)}
	if err := s.visitRows(doc, func() {}); err != nil {
		return err
	}
	if len(s.columns) > maxCSVColumns {
		return fmt.Errorf("the table has more than %d columns; use -o jsonl", maxCSVColumns)
	}
	s.moveOptionalColumns(reflect.TypeOf(doc))

	w := csv.NewWriter(out)
	cells := escapeCells(slices.Clone(s.columns))
	_ = w.Write(cells) // The writer keeps its first error.
	err := s.visitRows(doc, func() {
		for i, c := range s.columns {
			cells[i] = s.row[c]
		}
		_ = w.Write(cells)
	})
	w.Flush()
	return cmp.Or(err, w.Error())
}

// WriteTextCSV writes rows of text as CSV. It escapes their cells in place.
func WriteTextCSV(out io.Writer, columns []string, rows iter.Seq[[]string]) error {
	w := csv.NewWriter(out)
	_ = w.Write(escapeCells(slices.Clone(columns))) // The writer keeps its first error.
	for cells := range rows {
		if err := w.Write(escapeCells(cells)); err != nil {
			return err
		}
	}
	w.Flush()
	return w.Error()
}

func escapeCells(cells []string) []string {
	for i, cell := range cells {
		cells[i] = EscapeCSVCell(cell)
	}
	return cells
}

// visitRows puts each row of a document into s.row, and calls visit.
func (s *sheet) visitRows(doc any, visit func()) error {
	rest, _, entries := document.SplitList(doc)
	v, err := convertToValue(rest)
	if err != nil {
		return err
	}
	s.omitted = listCodeColumns(v)
	// The facts describe one machine, although some of them are lists.
	split := v.member("method").scalar != "facts.all"
	visitEntry := func(entry value) {
		if split {
			s.expand(entry, entry.member("result"), "result", visit)
		} else {
			s.expand(entry, value{}, "", visit)
		}
	}

	if entries != nil {
		for entry := range entries {
			if v, err = convertToValue(entry); err != nil {
				return err
			}
			visitEntry(v)
		}
		return nil
	}

	if results := v.member("results"); results.list {
		v = results
	} else if v.keys != nil && v.items[0].objects() {
		v = v.items[0]
	}
	if !v.list {
		s.expand(v, v, "", visit)
		return nil
	}
	for _, entry := range v.items {
		visitEntry(entry)
	}
	return nil
}

func convertToValue(doc any) (value, error) {
	b, err := plainjson.Marshal(doc)
	if err != nil {
		return value{}, err
	}
	return parseValue(b)
}

// moveOptionalColumns puts the columns of a document's fields with the tag csv:"optional" last, so that they move no
// other column.
func (s *sheet) moveOptionalColumns(doc reflect.Type) {
	if doc != nil && doc.Kind() == reflect.Pointer {
		doc = doc.Elem()
	}
	if doc == nil || doc.Kind() != reflect.Struct {
		return
	}

	rank := make(map[string]int)
	for i, f := range reflect.VisibleFields(doc) {
		if f.Tag.Get("csv") == "optional" {
			key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			rank[key] = i + 1
		}
	}
	slices.SortStableFunc(s.columns, func(a, b string) int {
		keyOfA, _, _ := strings.Cut(a, ".")
		keyOfB, _, _ := strings.Cut(b, ".")
		return cmp.Compare(rank[keyOfA], rank[keyOfB])
	})
}

// listCodeColumns returns the columns that the codes and causes of results would get. They would move the columns after
// them.
func listCodeColumns(doc value) []string {
	columns := []string{"code", "ran", "cause", "late.code", "late.ran", "late.cause"}
	switch {
	case !doc.member("results").list:
		return []string{"results.code"} // of an audit record
	case doc.member("method").scalar == steps.Method:
		return append(columns, "result.code")
	}
	return columns
}

// expand visits a row for object. If part holds a list of objects, each of those gets its own row.
func (s *sheet) expand(object, part value, prefix string, visit func()) {
	each := []value{{empty: true}}
	if at := slices.IndexFunc(part.items, value.objects); at >= 0 && !part.list {
		each, prefix = part.items[at].items, cmp.Or(prefix, part.keys[at])
		part.items[at] = value{empty: true}
	}
	for _, item := range each {
		clear(s.row)
		s.fill(s.row, "", object)
		s.fill(s.row, prefix, item)
		visit()
	}
}

func (s *sheet) fill(row map[string]string, column string, v value) {
	switch {
	case v.empty, !v.text && v.scalar == "null", len(s.columns) > maxCSVColumns, slices.Contains(s.omitted, column):
		return
	case v.keys != nil:
		for i, key := range v.keys {
			if column != "" {
				key = column + "." + key
			}
			s.fill(row, key, v.items[i])
		}
		return
	case v.objects():
		row[column] = EscapeCSVCell(v.json())
	case v.list:
		row[column] = EscapeCSVCell(strings.Join(v.lines(), "\n"))
	case v.text:
		row[column] = EscapeCSVCell(v.scalar)
	default:
		row[column] = v.scalar
	}
	if !slices.Contains(s.columns, column) {
		s.columns = append(s.columns, column)
	}
}

// EscapeCSVCell escapes text so that neither a spreadsheet runs it as a formula nor a terminal acts on it.
func EscapeCSVCell(text string) string {
	text = EscapeText(text)
	if input.IsFormula(text) {
		return "'" + text
	}
	return text
}
