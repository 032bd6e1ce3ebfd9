package label

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"dominion/internal/text/input"
	"dominion/target"
)

// IsMachine reports whether the fleet has a machine of a name. The readers ask only about a word that may be a heading
// or a total, so an ordinary file needs no answer. Nil stands for an empty fleet.
type IsMachine func(name string) bool

// isIn reports whether a word is the name of a machine, or a range that begins with one.
func (has IsMachine) isIn(word string) bool {
	names, _ := target.ReadList(word) // Any other word is no machine.
	return has != nil && len(names) > 0 && has(names[0])
}

func hasDigit(word string) bool { return strings.ContainsFunc(word, unicode.IsDigit) }

// splitWords splits a line at any separator of lists and tables.
func splitWords(line string) []string {
	return input.List(strings.NewReplacer(";", " ", "|", " ", `"`, " ").Replace(line))
}

// checkHeader refuses a table that is too wide, or that follows other machines.
func (s *sheet) checkHeader(has IsMachine) error {
	if len(s.header.cells) > maxColumns {
		return fmt.Errorf("line %d: the table has %d columns (the limit is %d); delete those that you do not need",
			s.header.line, len(s.header.cells), maxColumns)
	}
	if slices.ContainsFunc(s.titleWords, has.isIn) {
		return fmt.Errorf("line %d: "+input.SecondTable, s.header.line, s.header.cells[s.nameAt])
	}
	return nil
}

// checkFirstColumn refuses a table that begins with other machines than those of its name column, as a list of guests
// and their hosts does.
func (s *sheet) checkFirstColumn(has IsMachine) error {
	heading := s.header.cells[s.nameAt]
	if s.nameAt == 0 || slices.Contains(ownHeadings, input.HeadingKey(heading)) {
		return nil
	}
	for r := range s.readRows {
		first := r.cellAt(0)
		if !strings.EqualFold(first, r.cellAt(s.nameAt)) && has.isIn(first) {
			return fmt.Errorf("line %d: both the columns %.40q and %.40q have machines; change the heading of the one "+
				`that you mean to "name"`, r.line, s.header.cellAt(0), heading)
		}
	}
	return nil
}

// checkRow refuses a row that a person would not take for a machine's: a total, or the header of another table.
func (s *sheet) checkRow(r row, has IsMachine) error {
	name := r.cellAt(s.nameAt)
	first := cmp.Or(r.cells...)
	repeatsHeading := slices.Contains(r.cells, s.header.cells[s.nameAt])
	beginsBlock := r.followsGap && r.countValues() > 1 && !slices.ContainsFunc(r.cells, hasDigit)

	var err error
	switch {
	case input.IsErrorValue(name):
		return fmt.Errorf(input.ErrorValue, name)
	case input.IsTotal(first), input.IsTotal(name):
		err = fmt.Errorf(input.TotalRow, first)
	case input.IsNameHeading(name), repeatsHeading:
		err = fmt.Errorf(input.SecondTable, first)
	case beginsBlock:
		err = fmt.Errorf(input.SecondTable+", or delete the empty line above", first)
	}
	if err != nil && has.isIn(name) {
		return nil
	}
	return err
}

// CheckList refuses a list of machines that is really a table, whose other columns would be taken for machines too.
// It also refuses a total and a spreadsheet's error value.
func CheckList(text string, has IsMachine) error {
	number, heading := 0, 0
	above := ""
	mayBeHeading := true // A header is the first line with several words, at the start or after an empty line.
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		first := line[:strings.IndexFunc(line+" ", isSeparator)]
		if input.IsErrorValue(first) {
			return fmt.Errorf("line %d: "+input.ErrorValue, number, first)
		}
		mayBeHeading = mayBeHeading || line == ""
		if mayBeHeading && isHeaderOf(above, line) {
			return fmt.Errorf("line %d looks like the headings of a table; delete the # at its start", number-1)
		}
		above = line
		if line, _, _ = strings.Cut(line, "#"); line == "" {
			continue
		}

		switch {
		case heading > 0:
			return fmt.Errorf("line %d looks like the headings of a table; write one machine on each line, or save "+
				`the table as CSV with the heading "name" above the machines`, heading)
		case input.IsTotal(first) && !has.isIn(first):
			return fmt.Errorf("line %d: "+input.TotalRow, number, first)
		case mayBeHeading && strings.ContainsFunc(strings.TrimSpace(line), isSeparator):
			words := splitWords(line)
			mayBeHeading = len(words) < 2
			if !mayBeHeading && areHeadings(words, has) {
				heading = number
			}
		}
	}
	return nil
}

// isHeaderOf reports whether a comment has the headings for the cells of the line below it.
func isHeaderOf(comment, line string) bool {
	if !strings.HasPrefix(comment, "#") || strings.HasPrefix(line, "#") {
		return false
	}
	return slices.ContainsFunc([]string{",", ";", "\t", "|"}, func(comma string) bool {
		headings := strings.Split(comment, comma)
		fitsLine := len(headings) > 1 && len(headings) == strings.Count(line, comma)+1
		return fitsLine && slices.ContainsFunc(headings, input.IsNameHeading)
	})
}

func isSeparator(c rune) bool { return unicode.IsSpace(c) || strings.ContainsRune(",;|", c) }

// areHeadings tells headings from machines. Words such as web1 and web* pass even if the fleet lacks them.
func areHeadings(words []string, has IsMachine) bool {
	isStrayHeading := func(word string) bool { return input.IsNameHeading(word) && !has.isIn(word) }
	isPlain := func(word string) bool { return !hasDigit(word) && !strings.ContainsAny(word, ".*?@[]") }
	if slices.ContainsFunc(words, isStrayHeading) {
		return true
	}
	return slices.ContainsFunc(words, isPlain) && !slices.ContainsFunc(words, has.isIn)
}
