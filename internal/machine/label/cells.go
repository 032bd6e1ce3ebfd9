package label

import (
	"fmt"
	"slices"

	"dominion/internal/text/input"
)

// maxMistakes limits the cells that are named as likely mistakes.
const maxMistakes = 10

const dashMistake = `a cell that contains only a dash sets the label to "-"; ` +
	`add --remove-empty to remove such labels, or use '- for a literal dash`

// readCells returns the valid labels of a row, and reports the others.
func (r *tableReader) readCells(row row) Set {
	if err := r.checkWidth(row); err != nil {
		r.addError(row.line, err)
		return nil
	}

	set := make(Set)
	if r.isLabelList() {
		r.addLabel(set, row.line, row.cellAt(0), r.readValue(row.cellAt(1)))
	}
	if item := row.cellAt(1); r.isInventory() && item != "" {
		r.addLabel(set, row.line, makeKey(item, 1), r.readValue(row.cellAt(2)))
	}
	for _, c := range r.columns {
		value := r.readValue(row.cellAt(c.at))
		if input.IsErrorValue(value) && len(r.table.Mistakes) < maxMistakes {
			r.table.Mistakes = append(r.table.Mistakes, fmt.Sprintf("line %d: "+input.ErrorValue, row.line, value))
		}
		var words Set
		if c.heading == wordsHeading && c.key == wordsHeading {
			words = parseWords(value)
		}
		if words == nil {
			r.addLabel(set, row.line, c.key, value)
			continue
		}
		for _, key := range words.Keys() {
			r.addLabel(set, row.line, key, words[key])
		}
	}
	return set
}

// checkWidth refuses a row whose cells may have slipped, and one that would remove labels because it was cut off.
func (r *tableReader) checkWidth(row row) error {
	width := len(r.header.cells)
	for at, cell := range row.cells {
		if cell != "" && r.header.cellAt(at) == "" && (at >= width || len(r.options.Columns) == 0) {
			return fmt.Errorf("the column that contains %.40q has no heading", cell)
		}
	}

	isMissing := func(c column) bool { return c.at >= len(row.cells) }
	if r.options.RemoveEmpty && slices.ContainsFunc(r.columns, isMissing) {
		return fmt.Errorf("the row has only %d of %d cells; --remove-empty requires the empty cells too",
			len(row.cells), width)
	}
	return nil
}

// readValue returns the text of a cell. People, NetBox and dominion node import write a dash for "none".
func (r *tableReader) readValue(cell string) string {
	switch {
	case cell != "-" && cell != "—":
	case r.options.RemoveEmpty:
		return ""
	case !slices.Contains(r.table.Mistakes, dashMistake):
		r.table.Mistakes = append(r.table.Mistakes, dashMistake)
	}
	return cleanText(cell)
}

func (r *tableReader) addLabel(set Set, line int, key, value string) {
	if !r.keys[key] {
		if err := CheckKey(key); err != nil {
			r.addError(line, err)
			return
		}
		r.keys[key] = true
	}
	if value == "" {
		return
	}

	switch err := Check(key, value); {
	case err != nil:
		r.addError(line, err)
	case set[key] != "" && set[key] != value:
		r.addError(line, fmt.Errorf("the label %s has two values", key))
	default:
		set[key] = value
	}
}
