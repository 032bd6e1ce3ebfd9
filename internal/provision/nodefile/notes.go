package nodefile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/truncate"
	"dominion/target"
)

// maxNotes limits the notes about lines, and those about keys.
const maxNotes = 100

// note reports something about a line of the current file.
func (r *reader) note(line int, format string, args ...any) {
	text := r.at(line) + ": " + truncate.Bytes(fmt.Sprintf(format, args...), 2000)
	switch n := len(r.list.Notes); {
	case n < maxNotes && !slices.Contains(r.list.Notes, text):
		r.list.Notes = append(r.list.Notes, text)
	case n == maxNotes:
		r.list.Notes = append(r.list.Notes, "further notes are not shown")
	}
}

// remark reports something about a node. The nodes with the same text share one note.
func (r *reader) remark(text, node string) { r.remarks[text] = append(r.remarks[text], node) }

// collectNotes keeps what an entry of the node has to report.
func (r *reader) collectNotes(node string, e *checked) {
	for _, text := range e.remarks {
		r.remark(text, node)
	}
	for _, key := range e.unread {
		key = truncate.Line(key, 80)
		r.unread[key] = append(r.unread[key], node)
	}
}

// writeNotes turns the remarks and the unread keys into notes. No note has the value of a key, since an unknown
// key may hold a password.
func (r *reader) writeNotes() {
	for _, text := range slices.Sorted(maps.Keys(r.remarks)) {
		r.list.Notes = append(r.list.Notes, text+": "+fold(r.remarks[text]))
	}
	var sets []string
	keysOf := make(map[string][]string) // by set of nodes
	for _, key := range slices.Sorted(maps.Keys(r.unread)) {
		set := "other nodes"
		if len(sets) < maxNotes {
			set = fold(r.unread[key])
		}
		if keysOf[set] == nil {
			sets = append(sets, set)
		}
		keysOf[set] = append(keysOf[set], key)
	}
	for _, set := range sets {
		keys := truncate.Bytes(strings.Join(keysOf[set], ", "), 4000)
		r.list.Notes = append(r.list.Notes, fmt.Sprintf("settings not imported for %s: %s", set, keys))
	}
}

func fold(names []string) string {
	slices.Sort(names)
	return truncate.Bytes(target.Fold(slices.Compact(names)), 400)
}
