package setting

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/internal/sys/turn"
	"dominion/internal/text/filepattern"
	"dominion/internal/work/callargs"
)

// A ManifestReader returns the manifest of a copy that has none attached, or nil if that is no longer to be had.
type ManifestReader func(*callargs.PutIn) *blob.Manifest

// state is what some calls leave behind, when each has run in its turn.
type state struct {
	values map[string]string
	trees  []tree // A later tree covers an earlier one.
}

// tree gives the value of a path's item to all items of that kind below the path that have none of their own.
type tree struct {
	item, value string
	spared      filepattern.Excludes
}

func (t tree) covers(item string) bool {
	kind, top, _ := strings.Cut(t.item, " ")
	name, isOfKind := strings.CutPrefix(item, kind+" ")
	return isOfKind && turn.IsWithin(name, top) && !t.spared.Covers(strings.TrimPrefix(name, top+"/"), false)
}

func (s *state) find(item string) string {
	if value, ok := s.values[item]; ok {
		return value
	}
	for _, t := range slices.Backward(s.trees) {
		if t.covers(item) {
			return t.value
		}
	}
	return ""
}

func (s *state) addTree(t tree) {
	maps.DeleteFunc(s.values, func(item, _ string) bool { return t.covers(item) })
	s.trees = append(s.trees, t)
}

func newState(list []Setting, read ManifestReader) *state {
	s := &state{values: make(map[string]string)}
	for _, one := range list {
		switch {
		case one.Copy != nil:
			if manifest := findManifest(one, read); manifest != nil {
				s.addCopy(one.Copy, manifest)
			} else {
				s.addUnknownCopy(one)
			}
		case one.Value == absent && strings.HasPrefix(one.Item, content):
			s.setRecursively(one)
		default:
			s.values[one.Item] = one.Value
		}
	}
	return s
}

func findManifest(one Setting, read ManifestReader) *blob.Manifest {
	if attached, err := blob.ReadManifest(bytes.NewReader(one.Manifest)); err == nil {
		return attached
	}
	return read(one.Copy)
}

// setRecursively sets an item of a path, and of all below that path.
func (s *state) setRecursively(one Setting) {
	s.addTree(tree{item: one.Item, value: one.Value})
	s.values[one.Item] = one.Value
}

// addUnknownCopy adds a copy without a manifest. It may have written anything at its destination, with the mode, the
// owner and the group of its arguments.
func (s *state) addUnknownCopy(one Setting) {
	put := one.Copy
	var l lister
	l.set(one.Item, one.Value)
	l.addAccess(put.Path, put.Mode, put.Owner, put.Group)
	if put.Mode == "source" {
		l.set("mode "+put.Path, one.Value)
	}

	for _, each := range l.list {
		s.setRecursively(each)
	}
}

func (s *state) addCopy(put *callargs.PutIn, manifest *blob.Manifest) {
	if put.Delete {
		spared, _ := filepattern.ParseExcludes(put.Spare) // The method reports the error.
		s.addTree(tree{item: content + put.Path, value: absent, spared: spared})
	}

	var l lister
	for _, e := range manifest.Entries {
		name := path.Join(put.Path, e.Path)
		switch e.Type {
		case blob.Dir:
			l.set(content+name, directory)
			l.addAccess(name, "", put.Owner, put.Group)
		case blob.Link:
			l.set(content+name, "link "+e.Target)
		case blob.File:
			mode := put.Mode
			if mode == "source" {
				mode = strconv.FormatUint(uint64(e.Mode), 8)
			}
			l.set(content+name, e.Digest.String())
			l.addAccess(name, mode, put.Owner, put.Group)
		}
	}
	for _, one := range l.list {
		s.values[one.Item] = one.Value
	}
}

// Older is an order that has not begun.
type Older struct {
	list  []Setting
	read  ManifestReader
	state *state // state is nil until it is needed.
}

// NewOlder prepares the comparison of an order with newer ones.
func NewOlder(list []Setting, read ManifestReader) *Older {
	// A list that stops a unit and restarts it leaves it running, so the restart hides the stop.
	var kept []Setting
	for _, one := range list {
		kept = slices.DeleteFunc(kept, func(before Setting) bool { return one.AlwaysRuns && isRestartOf(one, before) })
		if !one.AlwaysRuns {
			kept = append(kept, one)
		}
	}
	return &Older{list: kept, read: read}
}

func isRestartOf(one, before Setting) bool {
	return one.Item == before.Item && !strings.HasPrefix(one.Item, content)
}

// Undoes reports whether the order sets an item to something else than some newer settings do.
func (o *Older) Undoes(newer []Setting) bool {
	if !o.MayUndo(newer) {
		return false
	}
	if o.state == nil {
		o.state = newState(o.list, o.read)
	}

	other := newState(newer, o.read)
	return o.state.contradicts(other) || other.contradicts(o.state)
}

// MayUndo is false if Undoes is false for every part of some settings. It reads no manifest.
func (o *Older) MayUndo(newer []Setting) bool { return slices.ContainsFunc(newer, o.isNear) }

// isNear reports whether a setting has an item of the order, or a path above or below one.
func (o *Older) isNear(newer Setting) bool {
	_, theirs, _ := strings.Cut(newer.Item, " ")
	return slices.ContainsFunc(o.list, func(own Setting) bool {
		_, name, _ := strings.Cut(own.Item, " ")
		return turn.IsWithin(name, theirs) || turn.IsWithin(theirs, name)
	})
}

func (s *state) contradicts(other *state) bool {
	for item, value := range s.values {
		if theirs := other.find(item); theirs != "" && theirs != value {
			return true
		}
	}
	return false
}
