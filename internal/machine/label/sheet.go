package label

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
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
				if strings.ContainsRune(passed, comma) && !yield(row{line: r.line, err: errComment}) {
					return
				}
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
			if (r.err != nil || r.countValues() > 0) && !yield(r) {
				return
			}
		}
	}
}

// A sheet is a CSV text whose header has been found.
type sheet struct {
	text     string
	comma    rune
	header   row
	nameAt   int  // nameAt is the index of the column of machines.
	hasTitle bool // hasTitle reports whether there is text above the header.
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
	titleRows, titleWidth := 0, minWidth-1
	for r := range splitRows(s.text, s.comma) {
		if errors.Is(r.err, errComment) {
			continue
		}
		if titleRows > maxTitleRows || len(r.cells) > maxColumns {
			break
		}

		s.header = r
		s.nameAt = s.findNameColumn(nameHeadings)
		if s.nameAt >= 0 && r.countValues() > titleWidth {
			s.hasTitle = titleRows > 0
			return true
		}
		titleRows++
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
	for _, heading := range headings {
		if at := s.findColumn(heading); at >= 0 {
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
	for r := range splitRows(s.text, s.comma) {
		if r.line > s.header.line && !slices.Equal(r.cells, s.header.cells) && !yield(r) {
			return
		}
	}
}
