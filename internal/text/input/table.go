package input

import (
	"slices"
	"strings"
	"unicode"

	"dominion/internal/text/lazyregexp"
)

// ListNameHeadings returns the headings under which a table has its machines, in the form of HeadingKey. Of several
// such columns, the one with the earlier heading counts.
func ListNameHeadings() []string {
	return []string{
		"name", "machine", "hostname", "host", "machines", "machinename", "node", "nodename", "server", "servername",
		"system", "computername", "fqdn",
	}
}

// HeadingKey returns a heading in lower case, and without blanks or punctuation.
func HeadingKey(heading string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return unicode.ToLower(c)
		}
		return -1
	}, heading)
}

// IsNameHeading reports whether a cell is one of ListNameHeadings.
func IsNameHeading(cell string) bool { return slices.Contains(ListNameHeadings(), HeadingKey(cell)) }

// The reasons for which every reader of tables refuses a row. Each is a format for the cell at fault.
const (
	SecondTable = "%.40q looks like the heading of a second table; give each table its own file"
	TotalRow    = "%.40q looks like a total; delete the row"
	ErrorValue  = "%.40q is a spreadsheet's error value; correct or empty the cell"
)

var (
	total      = lazyregexp.New(`(?i)^((grand |sub)?totals?|sum|summe|gesamt)(:.*| +\(?\d.*)?$`)
	errorValue = lazyregexp.New(
		`^(#(N/A|NV|NAME\?|(REF|VALUE|DIV/0|NUM|NULL|SPILL|CALC|ERROR|WERT|BEZUG)!)|Err:\d{3})$`)
)

// IsTotal reports whether a cell begins the row in which a spreadsheet sums up the others.
func IsTotal(cell string) bool { return total().MatchString(cell) }

// IsErrorValue reports whether a cell has what a spreadsheet shows for a formula that has failed, such as #N/A.
func IsErrorValue(cell string) bool { return errorValue().MatchString(cell) }
