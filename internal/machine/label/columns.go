package label

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// A column is one whose cells become labels.
type column struct {
	at       int
	heading  string
	key      string
	hasValue bool
}

// invisibles are the characters that text from a web page brings along, and that no label may have.
const invisibles = "\u00ad\u200b\u200c\u200d\u200e\u200f\u2060\ufeff"

// cleanText makes one line of a cell. Line ends and typographic spaces become a blank.
func cleanText(cell string) string {
	cell = input.UnescapeCell(cell)
	if !utf8.ValidString(cell) || !strings.ContainsFunc(cell, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return cell
	}

	for _, r := range invisibles {
		cell = strings.ReplaceAll(cell, string(r), "")
	}
	return strings.Join(strings.Fields(cell), " ")
}

var (
	keyWord = lazyregexp.New(`[a-z0-9]+`)
	accent  = lazyregexp.New(`\pM`)
)

// makeKey returns a valid key for any heading. at is the index of its column.
func makeKey(heading string, at int) string {
	heading = strings.TrimPrefix(cleanText(heading), Prefix)
	if key := plainKey(heading); CheckKey(key) == nil {
		return key
	}

	letters := strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d", "ı", "i")
	plain := letters.Replace(strings.ToLower(accent().ReplaceAllString(norm.NFKD.String(heading), "")))
	key := strings.Join(keyWord().FindAllString(plain, MaxKey), "_")
	if CheckKey(shortenKey(key)) != nil {
		key = "column_" + cmp.Or(key, strconv.Itoa(at+1))
	}
	return shortenKey(key)
}

func shortenKey(key string) string { return strings.TrimRight(key[:min(len(key), MaxKey)], "_") }

// listColumns returns every column that has a heading, except that of the machines.
func (s *sheet) listColumns() (columns []column) {
	for at, heading := range s.header.cells {
		if at != s.nameAt && heading != "" {
			columns = append(columns, column{at: at, heading: heading, key: makeKey(heading, at)})
		}
	}
	return columns
}

// chooseColumns finds the columns for HEADING or KEY=HEADING. A column's key or number may stand for its heading.
func (s *sheet) chooseColumns(choice string) ([]column, error) {
	key, heading, isRenamed := strings.Cut(choice, "=")
	if !isRenamed {
		heading = choice
	} else if err := CheckKey(key); err != nil {
		return nil, err
	}
	heading = strings.TrimSpace(heading)

	var chosen []column
	var keys []string
	hasHeading := s.findColumn(heading) >= 0
	for _, c := range s.listColumns() {
		keys = append(keys, c.key)
		isAlias := c.key == heading || strconv.Itoa(c.at+1) == heading
		if strings.EqualFold(cleanText(c.heading), heading) || isAlias && !hasHeading {
			if isRenamed {
				c.key = key
			}
			chosen = append(chosen, c)
		}
	}

	if chosen == nil && !hasHeading {
		return nil, fmt.Errorf("column %.60q not found; %s", heading, input.Hint(heading, keys))
	}
	return chosen, nil
}

// findColumns decides which columns become labels.
func (r *tableReader) findColumns() {
	for _, choice := range r.options.Columns {
		chosen, err := r.chooseColumns(choice)
		if err != nil {
			r.addError(r.header.line, fmt.Errorf("--columns: %w", err))
		}
		r.columns = append(r.columns, chosen...)
	}
	if len(r.options.Columns) > 0 {
		return
	}

	var leftOut []string
	ownFields := r.listOwnFields()
	for _, c := range r.listColumns() {
		field, _, isNested := strings.Cut(c.heading, ".")
		switch {
		case !isAmongFields(c.heading, ownFields):
			r.columns = append(r.columns, c)
		case isNested:
			leftOut = append(leftOut, field+".*")
		default:
			leftOut = append(leftOut, field)
		}
	}
	if leftOut != nil {
		r.addNote("Dominion's own columns are skipped, unless you list them in --columns: %s",
			strings.Join(slices.Compact(leftOut), ", "))
	}
}

// checkColumns looks at the headings of the columns that have a value. An empty column cannot be misread.
func (r *tableReader) checkColumns() {
	firstOf := make(map[string]int)
	for _, c := range r.columns {
		if !c.hasValue {
			continue
		}

		switch first, isTaken := firstOf[c.key]; {
		case !utf8.ValidString(c.heading):
			r.addError(r.header.line, fmt.Errorf("the heading %.60q is not UTF-8; save the file as UTF-8", c.heading))
		case isTaken && first != c.at:
			r.addError(r.header.line, fmt.Errorf("two columns have the key %s (columns %d and %d); choose one with "+
				"--columns KEY=NUMBER", c.key, first+1, c.at+1))
		case len(r.options.Columns) == 0 && c.key == "column_"+strconv.Itoa(c.at+1) && c.key != plainKey(c.heading):
			r.addNote("the column %.60q gets the key %s; to choose another key, use --columns KEY=HEADING",
				c.heading, c.key)
		}
		firstOf[c.key] = c.at
	}
}
