package client

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"

	"dominion/call"
)

// Folder merges groups with equal results, in any order of arrival. The zero Folder is ready to use.
type Folder struct {
	groups []*Group
	byKey  map[[sha256.Size]byte]*Group
}

// Add adds g's machines. It keeps neither g itself nor its durations.
func (f *Folder) Add(g *Group) {
	for _, part := range g.SplitUnproven(g.Output) {
		f.merge(part)
	}
}

func (f *Folder) merge(g *Group) {
	key := g.key()
	if have, ok := f.byKey[key]; ok {
		have.Names = append(have.Names, g.Names...)
		return
	}
	if f.byKey == nil {
		f.byKey = make(map[[sha256.Size]byte]*Group)
	}
	c := *g
	c.Names, c.Took = slices.Clone(g.Names), nil
	f.byKey[key] = &c
	f.groups = append(f.groups, &c)
}

// Groups returns the merged groups, each with sorted names. They are ordered by status, answers first,
// then largest first, then by name.
func (f *Folder) Groups() []*Group {
	for _, g := range f.groups {
		slices.Sort(g.Names)
	}
	slices.SortStableFunc(f.groups, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(a.Status, b.Status), cmp.Compare(len(b.Names), len(a.Names)), slices.Compare(a.Names, b.Names))
	})
	return f.groups
}

// key hashes the fields that make two results equal.
func (g *Group) key() [sha256.Size]byte {
	h := sha256.New()
	var n [8]byte
	put := func(v uint64) {
		binary.BigEndian.PutUint64(n[:], v)
		h.Write(n[:])
	}
	put(uint64(g.Status))
	put(uint64(g.Code))
	put(g.Cut)
	if g.Withheld {
		put(math.MaxUint64) // No detail has this length.
	}
	put(uint64(len(g.Omitted)))
	h.Write([]byte(g.Omitted))
	put(uint64(len(g.Cause)))
	h.Write([]byte(g.Cause))
	put(uint64(len(g.Detail)))
	h.Write([]byte(g.Detail))
	h.Write(g.Output)
	return [sha256.Size]byte(h.Sum(nil))
}

// Failures counts the machines whose status is not Answered.
func Failures(groups []*Group) int {
	n := 0
	for _, g := range groups {
		if g.Status != call.Answered {
			n += len(g.Names)
		}
	}
	return n
}
