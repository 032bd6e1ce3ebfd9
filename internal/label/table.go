package label

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"dominion/internal/input"
)

// The limits of a table.
const (
	MaxTable = 16 << 20 // It counts bytes.
	maxRows  = 200_000
)

var errNoHeader = errors.New("the first line must name the columns, and one of them must be name, as in: name,rack,env")

// ReadTable reads a CSV file with a column of machines, and one for each key. An empty cell sets nothing. It returns
// the labels by machine.
func ReadTable(file []byte) (map[string]Set, error) {
	if len(file) > MaxTable {
		return nil, fmt.Errorf("it has more than %d MiB", MaxTable>>20)
	}
	text, err := input.Text(file)
	if err != nil {
		return nil, err
	}
	r, keys, err := openTable(string(text))
	if err != nil {
		return nil, err
	}
	machines := make(map[string]Set)
	for {
		cells, err := r.Read()
		switch {
		case errors.Is(err, io.EOF) && len(machines) == 0:
			return nil, errors.New("it gives no machine a label")
		case errors.Is(err, io.EOF):
			return machines, nil
		case err != nil:
			return nil, err
		}
		if err := addRow(machines, keys, cells); err != nil {
			line, _ := r.FieldPos(0)
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
	}
}

// nameColumn stands among the keys for the column of machines. No key can be spelled so.
const nameColumn = "NAME"

// openTable finds the separator, and reads the header. A column without a heading has an empty key.
func openTable(text string) (*csv.Reader, []string, error) {
	if strings.HasPrefix(text, "sep=") { // Excel writes this line. As a comment it keeps the numbers of the others.
		text = "#" + text
	}
	for _, comma := range ",;\t" {
		r := csv.NewReader(strings.NewReader(text))
		r.Comma, r.Comment, r.FieldsPerRecord, r.TrimLeadingSpace = comma, '#', -1, comma != '\t'
		keys, _ := r.Read() // With the wrong separator, no column is found.
		for _, heading := range []string{"name", "machine", "hostname", "host"} {
			at := slices.IndexFunc(keys, func(k string) bool { return strings.EqualFold(strings.TrimSpace(k), heading) })
			if at >= 0 {
				return r, keys, readHeadings(keys, at)
			}
		}
	}
	return nil, nil, errNoHeader
}

// readHeadings turns headings into keys, in place.
func readHeadings(keys []string, names int) error {
	seen := make(map[string]bool)
	for i, heading := range keys {
		key := plainKey(strings.TrimPrefix(strings.TrimSpace(heading), Prefix))
		switch {
		case i == names:
			key = nameColumn
		case key == "":
		case CheckKey(key) != nil:
			return fmt.Errorf("column %d: %w", i+1, CheckKey(key))
		case seen[key]:
			return fmt.Errorf("two columns have the key %s", key)
		case len(seen) == PerMachine:
			return fmt.Errorf("it has more columns than the %d labels that a machine can have", PerMachine)
		default:
			seen[key] = true
		}
		keys[i] = key
	}
	return nil
}

func addRow(machines map[string]Set, keys, cells []string) error {
	row, name := make(Set), ""
	for i, cell := range cells {
		switch cell = unescapeCell(strings.TrimSpace(cell)); {
		case cell == "":
		case i >= len(keys) || keys[i] == "":
			return fmt.Errorf("the column of %.40q has no heading", cell)
		case keys[i] == nameColumn:
			name = cell
		default:
			row[keys[i]] = cell
		}
	}
	if err := row.Check(); err != nil || len(row) == 0 {
		return err
	}
	name, err := input.Name(name)
	if err != nil {
		return err
	}
	for key, value := range row {
		if old, repeated := machines[name][key]; repeated && old != value {
			return fmt.Errorf("an earlier line gives %s the label %s=%s", name, key, old)
		}
	}
	if machines[name] = Merge(machines[name], row); len(machines) > maxRows {
		return fmt.Errorf("it has more than %d machines", maxRows)
	}
	return nil
}

// unescapeCell drops the apostrophe with which "-o csv" keeps a spreadsheet from running a cell.
func unescapeCell(cell string) string {
	if len(cell) > 1 && cell[0] == '\'' && strings.ContainsRune("=+-@", rune(cell[1])) {
		return cell[1:]
	}
	return cell
}
