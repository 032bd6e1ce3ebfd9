package label

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

// The limits of a table. Those of machines and changes also apply to one request to an overlord.
const (
	MaxTable    = 16 << 20 // MaxTable counts bytes.
	MaxMachines = 200_000
	MaxChanges  = 2_000_000 // MaxChanges counts each label that is set or removed once for each machine.
	maxErrors   = 1000      // More than maxErrors are only counted.
)

var (
	errManyMachines = fmt.Errorf("the table has more than %d machines; split the file", MaxMachines)
	errManyChanges  = fmt.Errorf("the table sets or removes more than %d labels; select fewer with --columns, or "+
		"split the file", MaxChanges)
)

// TableOptions are the flags of dominion label import.
type TableOptions struct {
	// NameColumn is the heading of the machines. Empty means input.ListNameHeadings.
	NameColumn string
	// Columns are those to read, each as HEADING or KEY=HEADING. Empty means all.
	Columns []string
	// RemoveEmpty takes each key of the table from the table's machines that have no value for it.
	RemoveEmpty bool
	// FindUnknown returns those of the sorted machines whose rows are to be left out. It may be nil.
	FindUnknown func(machines []string) ([]string, error)
	// IsMachine tells a machine from a heading or a total.
	IsMachine IsMachine
}

// Table is what a CSV file says.
type Table struct {
	// Labels has the labels by machine. An empty value removes its key.
	Labels map[string]Set
	// Unknown has the answer of FindUnknown.
	Unknown []string
	// Skipped has the other rows that are left out.
	Skipped []SkippedRow
	// Notes say what else was left out or renamed.
	Notes []string
	// Mistakes are texts for mistake.Report.
	Mistakes []string
}

// tableReader passes over a sheet twice. The first pass only counts, so a table that is too large costs little memory.
type tableReader struct {
	*sheet
	options    TableOptions
	table      *Table
	columns    []column
	sizes      map[string]int  // sizes counts the values of each machine that is to be read.
	keys       map[string]bool // keys has every key of the table.
	errs       []error
	errorCount int
}

// ReadTable reads a CSV file with a column of machines, and one for each key, or one of Dominion's own exports. The
// error names every wrong line. The table then has no labels, but still says what was left out.
func ReadTable(file []byte, options TableOptions) (Table, error) {
	var table Table
	if len(file) > MaxTable {
		return table, fmt.Errorf("the file is larger than %d MiB", MaxTable>>20)
	}
	text, err := input.Text(file)
	if err != nil {
		return table, err
	}

	r := &tableReader{options: options, table: &table, sizes: map[string]int{}, keys: map[string]bool{}}
	if err := r.readHeader(string(text)); err != nil {
		return table, err
	}
	if err := r.measureRows(); err != nil {
		return table, err
	}
	r.checkColumns()
	table.Labels, err = r.readLabels()
	return table, err
}

func (r *tableReader) addNote(format string, args ...any) {
	r.table.Notes = append(r.table.Notes, fmt.Sprintf(format, args...))
}

func (r *tableReader) addError(line int, err error) {
	r.errorCount++
	if r.errorCount <= maxErrors {
		r.errs = append(r.errs, fmt.Errorf("line %d: %w", line, err))
	}
}

func (r *tableReader) joinErrors() error {
	if more := r.errorCount - len(r.errs); more > 0 {
		return fmt.Errorf("%w\nand %s", errors.Join(r.errs...), phrase.Count(more, "more mistake"))
	}
	return errors.Join(r.errs...)
}

func (r *tableReader) readHeader(text string) error {
	headings := input.ListNameHeadings()
	if r.options.NameColumn != "" {
		headings = []string{r.options.NameColumn}
	}
	r.sheet = openSheet(text, headings, 2)
	if r.sheet == nil {
		return fmt.Errorf("the first line must name the columns: %.60q and at least one key; "+
			"if the machine names are in a different column, use --name-column", headings[0])
	}

	if err := r.checkHeader(r.options.IsMachine); err != nil {
		return err
	}
	if r.options.NameColumn == "" {
		if err := r.checkFirstColumn(r.options.IsMachine); err != nil {
			return err
		}
	}
	if len(r.titleWords) > 0 {
		r.addNote("the header is in line %d; the text above it is ignored", r.header.line)
	}
	if r.isLabelList() || r.isInventory() {
		if len(r.options.Columns) > 0 {
			return errors.New("--columns cannot be used with a table that has one row per label; instead, delete " +
				"the rows that you do not want")
		}
		return nil
	}

	for _, other := range []string{"machine", "machines"} {
		if at := slices.Index(r.header.cells, other); at >= 0 && at != r.nameAt && r.options.NameColumn == "" {
			r.table.Mistakes = append(r.table.Mistakes, fmt.Sprintf("the machines are taken from the column %q, "+
				"not from %q; choose one with --name-column", r.header.cells[r.nameAt], other))
		}
	}
	r.findColumns()
	return r.joinErrors()
}

// measureRows finds the machines to read, and applies the limits.
func (r *tableReader) measureRows() error {
	mentions := 0
	for row := range r.readRows {
		names, _ := r.readNames(row) // The second pass reports it.
		size := r.measureCells(row)
		for _, name := range names {
			r.sizes[name] += size
		}

		mentions += len(names)
		if len(r.sizes) > MaxMachines {
			return errManyMachines
		} else if mentions > MaxChanges {
			return errManyChanges
		}
	}

	if err := r.dropUnknownMachines(); err != nil {
		return err
	}

	total := 0
	for _, size := range r.sizes {
		total += size
	}
	if total > MaxChanges {
		return errManyChanges
	}
	return nil
}

// measureCells returns the number of labels in a row. It drops a column of facts that has a value which is no label,
// such as the list of disks, unless the user has asked for that column.
func (r *tableReader) measureCells(row row) (size int) {
	for i, c := range slices.Backward(r.columns) {
		cell := row.cellAt(c.at)
		isUnfit := len(cell) > MaxValue || strings.HasPrefix(cell, "[{")
		switch {
		case cell == "":
		case isUnfit && len(r.options.Columns) == 0 && isReported(c.heading):
			r.addNote("the column %.60q is skipped: the value in line %d does not fit in a label", c.heading, row.line)
			r.columns = slices.Delete(r.columns, i, i+1)
		case c.heading == wordsHeading:
			size += max(1, strings.Count(cell, "="))
		default:
			r.columns[i].hasValue = true
			size++
		}
	}
	return size
}

func (r *tableReader) dropUnknownMachines() (err error) {
	if r.options.FindUnknown == nil {
		return nil
	}

	r.table.Unknown, err = r.options.FindUnknown(slices.Sorted(maps.Keys(r.sizes)))
	for _, name := range r.table.Unknown {
		delete(r.sizes, name)
	}
	return err
}

func (r *tableReader) readLabels() (map[string]Set, error) {
	labels := make(map[string]Set)
	for row := range r.readRows {
		names, err := r.readNames(row)
		if err == nil {
			err = r.checkAnswer(row)
		}
		err = cmp.Or(r.checkRow(row, r.options.IsMachine), err)
		names = slices.DeleteFunc(names, func(name string) bool {
			_, isWanted := r.sizes[name]
			return !isWanted
		})

		switch {
		case len(r.table.Skipped) > MaxMachines:
			r.table.Skipped = nil
			return nil, fmt.Errorf("more than %d rows have no valid machine name; check --name-column", MaxMachines)
		case isAboutNoMachine(err):
			r.table.Skipped = append(r.table.Skipped, SkippedRow{row.line, err.Error()})
		case err != nil:
			r.addError(row.line, err)
		case len(names) > 0:
			set := r.readCells(row)
			for _, name := range names {
				labels[name] = r.mergeRow(row.line, name, labels[name], set)
			}
		}
	}

	if err := errors.Join(r.joinErrors(), r.addRemovals(labels)); err != nil {
		return nil, err
	}
	maps.DeleteFunc(labels, func(_ string, set Set) bool { return len(set) == 0 })
	if len(labels) == 0 {
		return nil, errors.New("the table does not set a label on any machine")
	}
	return labels, nil
}

// mergeRow adds the labels of a row to those that earlier rows gave a machine.
func (r *tableReader) mergeRow(line int, name string, earlier, set Set) Set {
	if earlier == nil {
		earlier = make(Set, len(set))
	}
	hadRoom := len(earlier) <= PerMachine

	for _, key := range set.Keys() {
		if old, isRepeated := earlier[key]; isRepeated && old != set[key] {
			r.addError(line, fmt.Errorf("an earlier line gives %s the label %s=%s", name, key, old))
			continue
		}
		earlier[key] = set[key]
	}
	if hadRoom && len(earlier) > PerMachine {
		r.addError(line, fmt.Errorf("%s would have too many labels (the limit is %d per machine)", name, PerMachine))
	}
	return earlier
}

// addRemovals gives each machine an empty value for the keys that it lacks, if the user has asked for that.
func (r *tableReader) addRemovals(labels map[string]Set) error {
	switch {
	case !r.options.RemoveEmpty:
		return nil
	case len(r.keys) > PerMachine:
		return fmt.Errorf("the table has %d keys, but --remove-empty supports at most %d", len(r.keys), PerMachine)
	case len(r.keys)*len(labels) > MaxChanges:
		return errManyChanges
	}

	for _, set := range labels {
		for key := range r.keys {
			if _, has := set[key]; !has {
				set[key] = ""
			}
		}
	}
	return nil
}
