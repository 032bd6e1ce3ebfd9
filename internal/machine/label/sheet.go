package label

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

// The limits of a CSV file.
const (
	maxRowBytes   = 1 << 20
	maxSeparators = 1 << 16 // A cell costs forty times the memory of its separator.
	maxColumns    = 1024
	maxTitleRows  = 30
)

var (
	errComment = errors.New("the line begins with #; if it is not a comment, put its first cell in double quotes")
	errQuote   = errors.New(`a double quote is missing or misplaced; quote the whole cell, and use "" for a quote inside it`)
	errLongRow = fmt.Errorf("the row has more than %d MiB or %d separators, or a double quote is not closed",
		maxRowBytes>>20, maxSeparators)
)

// A row has either trimmed cells, or the reason why it has none.
type row struct {
	line  int
	cells []string
	err   error

	followsGap bool // followsGap reports whether an empty row is between this one and the one before.
}

func (r row) cellAt(column int) string {
	if column >= len(r.cells) {
		return ""
	}
	return r.cells[column]
}

func (r row) countValues() (count int) {
	for _, cell := range r.cells {
		if cell != "" {
			count++
		}
	}
	return count
}

// rowSource gives a text to a CSV reader, which has no limits of its own, until one row is too long.
type rowSource struct {
	text, comma      string
	size, separators int
}

func (s *rowSource) beginRow() { s.size, s.separators = 0, 0 }

func (s *rowSource) isOverLimit() bool { return s.size > maxRowBytes || s.separators > maxSeparators }

func (s *rowSource) Read(buffer []byte) (int, error) {
	if s.text == "" || s.isOverLimit() {
		return 0, io.EOF
	}

	n := copy(buffer, s.text)
	s.size += n
	s.separators += strings.Count(s.text[:n], s.comma)
	s.text = s.text[n:]
	return n, nil
}

// splitRows yields the rows that are not empty, and the comments that could be rows. It reuses the slice of cells.
func splitRows(text string, comma rune) iter.Seq[row] {
	return func(yield func(row) bool) {
		source := &rowSource{text: text, comma: string(comma)}
		reader := csv.NewReader(source)
		reader.Comma = comma
		reader.Comment = '#'
		reader.FieldsPerRecord = -1
		reader.TrimLeadingSpace = comma != '\t'
		reader.ReuseRecord = true

		followsGap := false
		for line := 1; ; {
			source.beginRow()
			start := reader.InputOffset()
			cells, err := reader.Read()
			consumed := text[start:reader.InputOffset()]

			r := row{line: line}
			line += strings.Count(consumed, "\n")
			for passed := range strings.Lines(consumed) {
				if passed[0] != '#' && passed != "\n" {
					break
				}
				if err := explainComment(passed, comma); err != nil && !yield(row{line: r.line, err: err}) {
					return
				}
				followsGap = followsGap || passed == "\n"
				r.line++
			}

			switch {
			case source.isOverLimit():
				yield(row{line: r.line, err: errLongRow})
				return
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				r.err = errQuote
			default:
				for i, cell := range cells {
					cells[i] = strings.TrimSpace(cell)
				}
				r.cells = cells
			}
			r.followsGap = followsGap
			followsGap = r.err == nil && r.countValues() == 0
			if !followsGap && !yield(r) {
				return
			}
		}
	}
}

// explainComment returns an error for a line that the CSV reader has passed over, and that could be a row.
func explainComment(line string, comma rune) error {
	first, _, hasCells := strings.Cut(strings.TrimSpace(line), string(comma))
	switch {
	case input.IsErrorValue(first):
		return fmt.Errorf(input.ErrorValue, first)
	case hasCells:
		return errComment
	}
	return nil
}

// A sheet is a CSV text whose header has been found.
type sheet struct {
	text   string
	comma  rune
	header row
	nameAt int // nameAt is the index of the column of machines.
	// titleWords has the first word of each row above the header.
	titleWords []string
}

// openSheet finds the separator and the header, which has at least minWidth headings, and one of nameHeadings. It
// returns nil if there is none.
func openSheet(text string, nameHeadings []string, minWidth int) (first *sheet) {
	if strings.HasPrefix(text, "sep=") { // Excel writes this line. As a comment it keeps the numbers of the others.
		text = "#" + text
	}

	for _, comma := range ",;\t|" {
		s := &sheet{text: text, comma: comma}
		if s.findHeader(nameHeadings, minWidth) && (first == nil || s.header.line < first.header.line) {
			first = s
		}
	}
	return first
}

// findHeader passes over a title. A header is wider than its title, so a row with the value "host" is none.
func (s *sheet) findHeader(nameHeadings []string, minWidth int) bool {
	titleWidth := minWidth - 1
	for r := range splitRows(s.text, s.comma) {
		if errors.Is(r.err, errComment) {
			continue
		}
		if len(s.titleWords) > maxTitleRows {
			break
		}

		s.header = r
		s.nameAt = s.findNameColumn(nameHeadings)
		if s.nameAt >= 0 && r.countValues() > titleWidth {
			return true
		}
		word, _, _ := strings.Cut(cmp.Or(r.cells...), " ")
		s.titleWords = append(s.titleWords, word)
		titleWidth = max(titleWidth, r.countValues())
	}
	return false
}

func (s *sheet) findNameColumn(headings []string) int {
	if s.isLabelList() {
		return s.findColumn("machines")
	}
	if s.isInventory() {
		return s.findColumn("machine")
	}

	keys := make([]string, len(s.header.cells))
	for i, cell := range s.header.cells {
		keys[i] = input.HeadingKey(cell)
	}
	for _, heading := range headings {
		if at := s.findColumn(heading); at >= 0 {
			return at
		}
		if at := slices.Index(keys, heading); at >= 0 && heading != "" {
			return at
		}
	}
	return -1
}

// findColumn returns the index of a heading, or -1.
func (s *sheet) findColumn(heading string) int {
	return slices.IndexFunc(s.header.cells, func(cell string) bool { return strings.EqualFold(cleanText(cell), heading) })
}

// readRows yields the rows below the header. Files that were joined repeat their header, which is no row.
func (s *sheet) readRows(yield func(row) bool) {
	followsHeader := true
	for r := range splitRows(s.text, s.comma) {
		isHeader := r.line <= s.header.line || slices.Equal(r.cells, s.header.cells)
		r.followsGap = r.followsGap && !followsHeader
		followsHeader = isHeader
		if !isHeader && !yield(r) {
			return
		}
	}
}
