package confd

import (
	"cmp"
	"errors"
)

// The tables of a configuration (nodes, instances, disks, …) hold nearly all of its bytes. Each entry is
// checked while it is read, and then kept as packed JSON, so that only one entry at a time is a tree.

// config reads a configuration. entries has the shapes of the entries of its tables. Entries that are
// the same in previous, an earlier configuration or the zero value, share their memory with it.
func (s *scanner) config(entries map[string]shape, previous *value) (value, bool) {
	top := value{kind: object}
	ok := s.members(func(key []byte) (ok bool) {
		name := string(key)
		var v value
		if check := entries[name]; check != nil && s.peek() == '{' {
			v, ok = s.table(check, cmp.Or(previous.get(name), new(value)))
		} else {
			v, ok = s.value(1)
		}
		top.set(name, v)
		return ok
	})
	return top, ok
}

// table reads an object and packs its entries. It keeps an entry's error for the schema to report, because
// malformed JSON later in the file comes first, and a repeated table is ignored.
func (s *scanner) table(check shape, previous *value) (value, bool) {
	table := value{kind: object}
	var buf []byte
	ok := s.members(func(key []byte) bool {
		name := string(key)
		v, ok := s.value(2)
		if !ok {
			return false
		}
		v, err := check(v)
		if err != nil {
			table.set(name, value{kind: invalid, text: err.Error()})
			return true
		}
		buf = v.append(buf[:0])
		if old := previous.get(name); old != nil && old.text == string(buf) {
			table.set(name, *old)
		} else {
			table.set(name, value{kind: packed, text: string(buf)})
		}
		return true
	})
	return table, ok
}

// entry is the shape of what table has read.
func entry(v value) (value, error) {
	if v.kind == invalid {
		return v, errors.New(v.text)
	}
	return v, nil
}

// unpack returns the tree of a packed value.
func (v *value) unpack() *value {
	sc := scanner{b: []byte(v.text)}
	tree, _ := sc.value(0) // append wrote it
	return &tree
}

func unpackAll(list []*value) []*value {
	out := make([]*value, len(list))
	for i, v := range list {
		out[i] = v.unpack()
	}
	return out
}
