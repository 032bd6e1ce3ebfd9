package document

import (
	"encoding/json"
	"iter"
	"reflect"
	"time"
)

// SplitList separates the list that grows with the fleet from a document, so that a writer can expand one entry at a
// time. In rest, that list is empty; key is its name, or "" if the document is the list. If there is no such list, or
// it has no entries, rest is the document and entries is nil.
func SplitList(doc any) (rest any, key string, entries iter.Seq[any]) {
	switch d := doc.(type) {
	case JobResults:
		if results := d.Results; len(results) > 0 {
			d.Results = []Result{}
			return d, "results", listEntries(reflect.ValueOf(results))
		}
	case Inventory:
		if items := d.Items; len(items) > 0 {
			d.Items = []InventoryItem{}
			return d, "items", unfoldItems(items)
		}
	case json.Marshaler:
	default:
		if list := reflect.ValueOf(doc); list.Kind() == reflect.Slice && list.Len() > 0 {
			return []any{}, "", listEntries(list)
		}
	}
	return doc, "", nil
}

func listEntries(list reflect.Value) iter.Seq[any] {
	return func(yield func(any) bool) {
		for _, entry := range list.Seq2() {
			if !yield(entry.Addr().Interface()) {
				return
			}
		}
	}
}

// Raw returns a machine's output as JSON: null if it is empty, a string if it is not valid JSON.
func Raw(output []byte) json.RawMessage {
	switch {
	case len(output) == 0:
		return json.RawMessage("null")
	case json.Valid(output):
		return output
	}
	b, err := json.Marshal(string(output))
	if err != nil {
		return json.RawMessage("null") // a string always has a JSON form
	}
	return b
}

// TimeOfMs converts Unix milliseconds to a UTC time for JSON (RFC 3339). It returns nil for 0.
func TimeOfMs(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	return new(time.UnixMilli(ms).UTC())
}

// Time returns t in UTC for JSON (RFC 3339), or nil for the zero time.
func Time(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}
