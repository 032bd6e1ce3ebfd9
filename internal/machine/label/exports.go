package label

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// wordsHeading is the column of dominion machines that has all labels of a machine, as Set.String writes them.
const wordsHeading = "labels"

// The fields that Dominion's own tables have beside labels and results.
const (
	machineFields = "name state connected since last_seen version address note problem dial_address fingerprint " +
		"cert_expires facts facts_at overlord cloned groups via maintenance ephemeral"
	resultFields = "status reason cut late via recent"
)

func isAmongFields(heading, fields string) bool {
	field, _, _ := strings.Cut(heading, ".")
	return slices.Contains(strings.Fields(fields), field)
}

func (s *sheet) beginsWith(headings ...string) bool {
	return len(s.header.cells) >= len(headings) && slices.Equal(s.header.cells[:len(headings)], headings)
}

// isLabelList reports whether dominion label list wrote the table. It has a row for each key and value.
func (s *sheet) isLabelList() bool {
	return s.beginsWith("key", "value", "count", "machines") || s.beginsWith("key", "value", "machines")
}

// isInventory reports whether dominion inventory wrote the table. It has a row for each machine and item.
func (s *sheet) isInventory() bool {
	return s.beginsWith("machine", "name", "value", "stale", "unknown")
}

// checkAnswer refuses a row in which Dominion says that it lacks a machine's data. Its empty cells must remove nothing.
func (s *sheet) checkAnswer(r row) error {
	switch {
	case s.isInventory() && r.cellAt(4) != "":
		return fmt.Errorf("%w for %.80q: %.80q", errNoAnswer, r.cellAt(0), r.cellAt(4))
	case s.isResultList() && r.cellAt(1) != "answered":
		return fmt.Errorf("%w for %.80q, whose status is %.20q", errNoAnswer, r.cellAt(0), r.cellAt(1))
	}
	return nil
}

// isResultList reports whether the table has the results of a job, such as facts.
func (s *sheet) isResultList() bool {
	return s.beginsWith("machine", "status", "reason") && slices.ContainsFunc(s.header.cells, isReported)
}

// isReported reports whether a column has what machines said about themselves.
func isReported(heading string) bool { return isAmongFields(heading, "result facts") }

// listOwnFields returns the fields that are not meant as labels, if Dominion wrote the table.
func (s *sheet) listOwnFields() string {
	hasLabels := slices.ContainsFunc(s.header.cells, func(h string) bool { return strings.HasPrefix(h, Prefix) })
	switch {
	case s.isResultList():
		return resultFields
	case hasLabels, s.hasWords(), s.beginsWith("name", "connected", "since", "last_seen"):
		return machineFields
	}
	return ""
}

// hasWords tells Dominion's column of all labels from another program's column of that name, by its first value.
func (s *sheet) hasWords() bool {
	at := slices.Index(s.header.cells, wordsHeading)
	if at < 0 {
		return false
	}

	for r := range s.readRows {
		if r.cellAt(at) != "" {
			return parseWords(r.cellAt(at)) != nil
		}
	}
	return true
}

// parseWords is the inverse of Set.String. It returns nil for any other text.
func parseWords(text string) Set {
	set := make(Set)
	for text != "" {
		key, rest, found := strings.Cut(text, "=")
		if !found || CheckKey(key) != nil || set[key] != "" {
			return nil
		}

		word, _, _ := strings.Cut(rest, " ")
		set[key] = word
		if quoted, err := strconv.QuotedPrefix(rest); err == nil && quoted[0] == '"' {
			word = quoted
			set[key], _ = strconv.Unquote(quoted) // QuotedPrefix has checked it.
		}
		text = strings.TrimLeft(rest[len(word):], " ")
	}
	return set
}
