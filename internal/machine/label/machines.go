package label

import (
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

// ReadMachines returns the sorted machines of a text, which is a CSV table or else a list for target.ReadList. The
// other cells of a table are no names, even if they look so.
func ReadMachines(text string) (names []string, skipped []SkippedRow, err error) {
	s := openSheet(text, []string{"machine", "machines", "name", "hostname"}, 1)
	if s == nil {
		names, err = target.ReadList(text)
		return names, nil, err
	}

	for r := range s.readRows {
		some, err := s.readNames(r)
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
