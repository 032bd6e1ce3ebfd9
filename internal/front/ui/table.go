package ui

import (
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
)

const (
	columnGap  = 2  // spaces between two columns
	minWrapped = 30 // columns; a narrower text is hard to read
	shortIDLen = 8  // characters
)

// Table is rows of cells. The first row is the header.
type Table [][]string

// String aligns the escaped cells, with two spaces between columns and none at line ends.
func (t Table) String() string { return JoinLines(alignRows(t.escaped(), nil)) }

// Fitted is String within a width, for a table with a header.
func (t Table) Fitted(width int) string {
	rows := t.escaped()
	if width > 0 && widthOf(columnWidths(rows)) > width {
		shortenCells(rows, time.Now())
	}
	return JoinLines(fitRows(rows, nil, width))
}

// Wrapped is String for a table without a header. It wraps the last column.
func (t Table) Wrapped(width int) string {
	rows := t.escaped()
	indent := lastColumnAt(rows)
	if width-indent < minWrapped {
		indent = 2 * columnGap
	}
	var out []string
	for _, line := range alignRows(rows, nil) {
		out = append(out, WrapLine(line, indent, width)...)
	}
	return JoinLines(out)
}

// JoinLines ends each line with a line end.
func JoinLines(lines []string) string { return strings.Join(append(lines, ""), "\n") }

func (t Table) escaped() [][]string {
	rows := make([][]string, len(t))
	for i, row := range t {
		for _, c := range row {
			rows[i] = append(rows[i], EscapeLine(c))
		}
	}
	return rows
}

func columnWidths(rows [][]string) (widths []int) {
	for _, row := range rows {
		for j, c := range row {
			if j == len(widths) {
				widths = append(widths, 0)
			}
			widths[j] = max(widths[j], utf8.RuneCountInString(c))
		}
	}
	return widths
}

// widthOf returns the width of a table. It is negative without columns.
func widthOf(widths []int) int {
	sum := -columnGap
	for _, w := range widths {
		sum += w + columnGap
	}
	return sum
}

// absent is the width of a column that is not shown. It also takes back the column's gap.
const absent = -columnGap

// alignRows returns one line for each row. The columns in right are aligned to the right.
func alignRows(rows [][]string, right map[int]bool) []string {
	widths, lines := columnWidths(rows), make([]string, len(rows))
	for i, row := range rows {
		var b strings.Builder
		owed := 0 // Spaces are written only before a text, or each line would be as wide as the widest.
		for j, c := range row {
			gap := widths[j] - utf8.RuneCountInString(c)
			if right[j] {
				owed += gap
				gap = 0
			}
			if c != "" {
				b.WriteString(strings.Repeat(" ", owed))
				b.WriteString(c)
				owed = 0
			}
			owed += gap + columnGap
		}
		lines[i] = strings.TrimRight(b.String(), " ")
	}
	return lines
}

// fitRows is alignRows within a width. The first row is the header. A cell that is too long for its column moves
// below its row, after the column's name. The last column is wrapped instead, if it has the room.
func fitRows(rows [][]string, right map[int]bool, width int) (out []string) {
	if width == 0 || widthOf(columnWidths(rows)) <= width {
		return alignRows(rows, right)
	}
	widths := narrowColumns(rows, width)
	if last := len(widths) - 1; widths[last] >= minWrapped && !right[last] {
		widths[last] = math.MaxInt
	}
	kept, below, keptRight := make([][]string, len(rows)), make([]string, len(rows)), map[int]bool{}
	for i, row := range rows {
		for j, c := range row {
			if utf8.RuneCountInString(c) > widths[j] && c != "" {
				if i > 0 && j < len(rows[0]) {
					below[i] += "  " + strings.ToLower(rows[0][j]) + ": " + c
				}
				c = ""
			}
			if widths[j] != absent {
				keptRight[len(kept[i])] = right[j]
				kept[i] = append(kept[i], c)
			}
		}
	}
	indent := lastColumnAt(kept)
	for i, line := range alignRows(kept, keptRight) {
		if out = append(out, WrapLine(line, indent, width)...); below[i] != "" {
			out = append(out, WrapLine(below[i], 2*columnGap, width)...)
		}
	}
	return out
}

// lastColumnAt returns the number of characters before the last column.
func lastColumnAt(rows [][]string) int {
	widths := columnWidths(rows)
	return widthOf(widths[:max(len(widths)-1, 0)]) + columnGap
}

// narrowColumns returns widths that fit, and that move few cells. Columns count more the further left they are. The
// first one names the row, and stays whole.
func narrowColumns(rows [][]string, width int) []int {
	widths, least := columnWidths(rows), columnWidths(rows[:1])
	cells := make([][]int, len(least)) // The number of cells by column and length; longer ones count as width+1.
	for j := range cells {
		cells[j] = make([]int, width+2)
		for _, row := range rows[1:] {
			if j < len(row) {
				cells[j][min(utf8.RuneCountInString(row[j]), width+1)]++
			}
		}
		if j > 0 {
			widths[j] = min(widths[j], width+1)
		}
	}
	for excess := widthOf(widths) - width; excess > 0; excess = widthOf(widths) - width {
		column, narrowed, price := 0, 0, 0.0 // The price is the number of moved cells for each character saved.
		for j := 1; j < len(cells); j++ {
			for w, moved := widths[j]-1, 0; w >= absent; w-- {
				if w >= 0 {
					moved += cells[j][w+1]
				}
				p := float64(moved*(len(cells)-j)) / float64(min(widths[j]-w, excess))
				if (w >= least[j] || w == absent) && (column == 0 || p < price || p == price && j > column) {
					column, narrowed, price = j, w, p
				}
			}
		}
		if column == 0 {
			break
		}
		widths[column] = narrowed
	}
	for j, w := range columnWidths(rows) { // The last step may have saved enough to undo earlier ones.
		if widthOf(widths)-widths[j]+w <= width {
			widths[j] = w
		}
	}
	return widths
}

// WrapLine breaks a line after spaces and commas, and indents the further lines. A word that has no room there, such
// as a hash, is indented less, so that it can be copied in one piece. A suggested command is never broken, because its
// first line would run without the rest when it is pasted.
func WrapLine(line string, indent, width int) (lines []string) {
	if width == 0 || utf8.RuneCountInString(line) <= width {
		return []string{line}
	}
	var current []rune
	breakLine := func(indent int) {
		lines = append(lines, strings.TrimRight(string(current), " "))
		current = slices.Repeat([]rune{' '}, indent)
	}
	for at := 0; at < len(line); {
		piece, isCommand := findPiece(line, at)
		at += len(piece)
		n := utf8.RuneCountInString(strings.TrimRight(piece, " "))
		if len(current)+n > width && n <= width && len(current) > 0 {
			breakLine(min(indent, width-n))
		}
		for _, r := range piece {
			if len(current) >= width && r != ' ' && !isCommand {
				breakLine(min(indent, width/2))
			}
			current = append(current, r)
		}
	}
	breakLine(0)
	return lines
}

// findPiece returns the word or the suggested command that begins at a position, with the spaces after it.
func findPiece(line string, at int) (piece string, isCommand bool) {
	if strings.HasSuffix(line[:at], ": ") || strings.HasSuffix(line[:at], "  ") {
		if command := commandWithSpaces().FindString(line[at:]); command != "" {
			return command, true
		}
	}
	return wordWithSpaces().FindString(line[at:]), false
}

var (
	commandWithSpaces = lazyregexp.New(`^(sudo )?dominion [a-z-](\\.|'[^']*'|[^;])*;? *`)
	wordWithSpaces    = lazyregexp.New(`[^ ,]*,* *`)
	allAnswered       = lazyregexp.New(`^done, (\d+) answered$`)
)

// shortenCells writes times, and the ids and states of jobs, in fewer characters.
func shortenCells(rows [][]string, now time.Time) {
	for _, row := range rows[1:] {
		for j, c := range row[:min(len(row), len(rows[0]))] {
			switch rows[0][j] {
			case "JOB":
				row[j] = ShortJobID(c)
			case "STATE":
				row[j] = allAnswered().ReplaceAllString(c, "done ($1)")
			default:
				row[j] = ShortStamp(c, now)
			}
		}
	}
}

// ShortStamp shortens the text of Stamp. It returns any other text as it is.
func ShortStamp(text string, now time.Time) string {
	t, err := time.Parse(phrase.StampLayout, text)
	switch {
	case err != nil:
		return text
	case t.Format(time.DateOnly) == now.UTC().Format(time.DateOnly):
		return t.Format("15:04:05Z")
	case now.Sub(t).Abs() < 180*24*time.Hour:
		return t.Format("Jan _2 15:04Z")
	}
	return t.Format("2006-01-02 15:04Z")
}

// ShortJobID returns the end of a job's id, since the start is only its time. It returns any other text as it is.
func ShortJobID(text string) string {
	if _, err := call.ParseJobID(text); err != nil {
		return text
	}
	// With digits alone it would pass for the index of an audit record.
	start := min(len(text)-shortIDLen, strings.LastIndexAny(text, "abcdef-"))
	if text[start] == '-' { // It would pass for a flag.
		start--
	}
	return text[start:]
}
