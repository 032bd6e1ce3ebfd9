package label

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/target"
)

// SkippedRow is a row of a table that is not used.
type SkippedRow struct {
	Line   int    `json:"line"`
	Reason string `json:"reason"`
}

// String returns a note for the user.
func (s SkippedRow) String() string { return fmt.Sprintf("line %d is skipped: %s", s.Line, s.Reason) }

var errNoAnswer = errors.New("no successful result")

// isAboutNoMachine reports whether an error only leaves its row out. An inventory also lists things such as panels.
func isAboutNoMachine(err error) bool {
	return errors.Is(err, call.ErrName) || errors.Is(err, errComment) || errors.Is(err, errNoAnswer)
}

// readNames returns the machines of a row.
func (s *sheet) readNames(r row) ([]string, error) {
	if r.err != nil {
		return nil, r.err
	}

	cell := cleanText(r.cellAt(s.nameAt))
	if s.header.cells[s.nameAt] == "machines" && cell != "" {
		return target.Unfold(cell)
	}
	name, err := input.Name(cell)
	if err != nil {
		return nil, err
	}
	return []string{name}, nil
}

// ownHeadings are those of Dominion's own tables, in which name may be that of a package.
var ownHeadings = []string{"machine", "machines", "name"}

// openMachineSheet returns nil for a list. A list may begin with a machine whose name is a heading, such as server.
func openMachineSheet(text string, has IsMachine) (*sheet, error) {
	s := openSheet(text, slices.Concat(ownHeadings, input.ListNameHeadings()), 1)
	if s == nil {
		return nil, nil
	}

	heading := s.header.cells[s.nameAt]
	if slices.Contains(ownHeadings, input.HeadingKey(heading)) || !slices.ContainsFunc(s.header.cells, has.isIn) {
		return s, cmp.Or(s.checkHeader(has), s.checkFirstColumn(has))
	}
	isNoMachine := func(cell string) bool { return cell != "" && !has.isIn(cell) && !hasDigit(cell) }
	if slices.ContainsFunc(s.header.cells, isNoMachine) {
		return nil, fmt.Errorf("line %d has both machines and headings; write one machine on each line, or change "+
			`the heading %.40q to "name"`, s.header.line, heading)
	}
	return nil, nil
}

// ReadMachines returns the sorted machines of a text, which is a CSV table or else a list for target.ReadList. The
// other cells of a table are no names, even if they look so.
func ReadMachines(text string, has IsMachine) (names []string, skipped []SkippedRow, err error) {
	s, err := openMachineSheet(text, has)
	if err != nil {
		return nil, nil, err
	}
	if s == nil {
		if err := CheckList(text, has); err != nil {
			return nil, nil, err
		}
		names, err = target.ReadList(text)
		return names, nil, err
	}

	for r := range s.readRows {
		some, err := s.readNames(r)
		err = cmp.Or(s.checkRow(r, has), err)
		switch {
		case len(names)+len(some) > MaxChanges || len(skipped) > MaxMachines:
			return nil, nil, errors.New("the table has too many rows; split the file")
		case isAboutNoMachine(err):
			skipped = append(skipped, SkippedRow{r.line, err.Error()})
		case err != nil:
			return nil, nil, fmt.Errorf("line %d: %w", r.line, err)
		}
		names = append(names, some...)
	}
	slices.Sort(names)
	return slices.Compact(names), skipped, nil
}
