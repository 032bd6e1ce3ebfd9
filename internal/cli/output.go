package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// The values of --output.
const (
	OutText  = "text"
	OutJSON  = "json"  // one document
	OutJSONL = "jsonl" // one line per machine, record or row
	outCSV   = "csv"   // the json document as a table
)

// CheckOutput validates --output.
func (a *App) CheckOutput() error {
	switch a.Output {
	case outCSV:
		a.Output, a.CSV = OutJSON, true
		return nil
	case OutText, OutJSON, OutJSONL:
		return nil
	}
	return Usagef("--output %q: use text, json, jsonl or csv", a.Output)
}

// Document writes v as one JSON document: indented for json, one line for jsonl.
func (a *App) Document(v any) error {
	if a.CSV {
		return ui.WriteCSV(a.Stdout, v, nil)
	}
	if rest, key, entries := document.SplitList(v); key != "" && a.Output == OutJSON {
		return a.writeLongDocument(rest, key, entries)
	}
	b, err := Marshal(v, a.Output == OutJSON)
	if err != nil {
		return err
	}
	return a.Write(b)
}

// writeLongDocument writes rest with entries in its empty list key. It encodes one entry at a time.
func (a *App) writeLongDocument(rest any, key string, entries iter.Seq[any]) error {
	b, err := Marshal(rest, true)
	if err != nil {
		return err
	}
	opening := "\n  \"" + key + "\": [" // No string contains a line end, and deeper keys are indented further.
	before, after, _ := bytes.Cut(b, []byte(opening))
	separator := string(before) + opening
	for entry := range entries {
		if b, err = marshalIndented(entry, "    ", "  "); err != nil {
			return err
		}
		if err := a.Write(slices.Concat([]byte(separator+"\n    "), bytes.TrimSpace(b))); err != nil {
			return err
		}
		separator = ","
	}
	return a.Write(append([]byte("\n  "), after...))
}

// JSONLine writes v as one line of JSON.
func (a *App) JSONLine(v any) error {
	b, err := Marshal(v, false)
	if err != nil {
		return err
	}
	return a.Write(b)
}

// Write writes b to standard output without escaping it.
func (a *App) Write(b []byte) error {
	if _, err := a.Stdout.Write(b); err != nil {
		return fmt.Errorf("cannot write the output: %w", err)
	}
	return nil
}

// Flush flushes standard output.
func (a *App) Flush() error {
	if err := a.Stdout.Flush(); err != nil {
		return fmt.Errorf("cannot write the output: %w", err)
	}
	return nil
}

// Text prints escaped text on standard output.
func (a *App) Text(format string, args ...any) error {
	return a.Write([]byte(ui.EscapeText(a.formatMessage(format, args...))))
}

// Marshal returns JSON with a line end, safe for terminals.
func Marshal(v any, indent bool) ([]byte, error) {
	if indent {
		return marshalIndented(v, "", "  ")
	}
	return marshalIndented(v, "", "")
}

func marshalIndented(v any, prefix, indent string) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent(prefix, indent)
	if err := enc.Encode(v); err != nil {
		return nil, fmt.Errorf("write JSON: %w", err)
	}
	return ui.EscapeJSON(b.Bytes()), nil
}

// List writes rows as a text table, as one document {"NAME": […]}, or as one JSON line each.
func List[T any](a *App, name string, rows []T, head []string, cells func(T) []string) error {
	switch a.Output {
	case OutJSON:
		if rows == nil {
			rows = []T{}
		}
		if a.CSV {
			return ui.WriteCSV(a.Stdout, rows, ui.ColumnsOf(reflect.TypeFor[T]()))
		}
		return a.Document(map[string][]T{name: rows})
	case OutJSONL:
		for _, r := range rows {
			if err := a.JSONLine(r); err != nil {
				return err
			}
		}
		return nil
	}
	t := ui.Table{head}
	for _, r := range rows {
		t = append(t, cells(r))
	}
	return a.Write([]byte(a.FormatTable(t)))
}

// Columns returns the width of standard output.
func (a *App) Columns() int {
	if !a.OutTerm {
		return 0
	}
	return a.OutWidth()
}

// FormatTable returns a table with a header as lines for standard output.
func (a *App) FormatTable(t ui.Table) string { return t.Fitted(a.Columns()) }

// FormatPairs returns a table of names and values as lines for standard output.
func (a *App) FormatPairs(t ui.Table) string { return t.Wrapped(a.Columns()) }

// Painter returns the painter for standard output. It colours text output on a terminal, unless NO_COLOR
// is set (no-color.org) or the terminal is dumb.
func (a *App) Painter() ui.Painter {
	return ui.Painter(a.OutTerm && a.Output == OutText && a.Getenv("NO_COLOR") == "" && a.Getenv("TERM") != "dumb")
}

// Wording returns the words for states on standard output, which a program may read unless it is a terminal.
func (a *App) Wording() phrase.Wording { return phrase.Wording(a.OutTerm && a.Output == OutText) }

// Bar returns a progress line, which is visible only with text output on a terminal.
func (a *App) Bar() *ui.Progress {
	if a.ErrTerm && a.Output == OutText {
		return ui.NewProgress(a.Stderr, a.Width)
	}
	return ui.NewProgress(nil, a.Width)
}

const maxShort = 40 // characters of a target in a list

// ShortTarget cuts s to 40 characters, for a table.
func ShortTarget(s string) string {
	if r := []rune(s); len(r) > maxShort {
		return string(r[:maxShort-1]) + "…"
	}
	return s
}

// Fold folds names for standard output, which a program may read unless it is a terminal.
func (a *App) Fold(names []string) string {
	if a.OutTerm {
		return phrase.ReadableNames(names)
	}
	return target.Fold(names)
}

// Refold replaces the first mention of folded names in a text for standard output.
func (a *App) Refold(text string, names []string) string {
	if !a.OutTerm {
		return text
	}
	folded := target.Fold(names)
	return strings.Replace(text, folded, target.Readable(folded), 1)
}

// NewActor returns the actions that commands share with the console.
func (a *App) NewActor(conn *client.Conn) admin.Actor { return admin.Actor{Conn: conn, Fold: a.Fold} }

// ShowOutcome prints the outcome of an action, or returns err, which is the action's error.
func (a *App) ShowOutcome(cmd *cobra.Command, out admin.Outcome, err error) error {
	if err != nil {
		return err
	}
	defer a.NoteWarnings(cmd, out.Warnings)
	return cmp.Or(a.printOutcome(out), ExitIfMayRun(out.MayRun))
}

// ExitIfMayRun returns the exit status of a stop that has not reached every machine. Its output has named them.
func ExitIfMayRun(mayRun bool) error {
	if mayRun {
		return QuietExit(ExitIncomplete)
	}
	return nil
}

func (a *App) printOutcome(out admin.Outcome) error {
	if a.Output != OutText {
		if out.Document == nil {
			return nil
		}
		return a.Document(out.Document)
	}
	for _, line := range out.Lines {
		if err := a.Text("%s\n", line); err != nil {
			return err
		}
	}
	if err := a.Write([]byte(a.FormatAdvice(out.Rows))); err != nil {
		return err
	}
	return a.Flush()
}

// NoteWarnings prints the warnings of an action, each on one line.
func (a *App) NoteWarnings(cmd *cobra.Command, warnings []string) {
	for _, text := range warnings {
		a.Note("%s: %s", cmd.CommandPath(), ui.EscapeLine(a.AddressHints(text)))
	}
}
