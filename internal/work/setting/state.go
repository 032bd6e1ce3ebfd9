package setting

import (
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

// A ManifestReader returns the manifest of a copy, or nil if that is no longer to be had.
type ManifestReader func(*callargs.PutIn) *blob.Manifest

// state is what some calls leave behind, when each has run in its turn.
type state struct {
	values map[string]string
	trees  []tree // A later tree covers an earlier one.
}

// tree gives a value to all content below a path that has none of its own.
type tree struct {
	path, value string
	spared      filepattern.Excludes
}

func (t tree) covers(item string) bool {
	name, isContent := strings.CutPrefix(item, content)
	return isContent && turn.IsWithin(name, t.path) && !t.spared.Covers(strings.TrimPrefix(name, t.path+"/"), false)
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
		var manifest *blob.Manifest
		if one.Copy != nil {
			manifest = read(one.Copy)
		}
		if manifest != nil {
			s.addCopy(one.Copy, manifest)
			continue
		}

		// Without its manifest, a copy may have written anything at its destination.
		name, isContent := strings.CutPrefix(one.Item, content)
		if isContent && (one.Value == absent || one.Copy != nil) {
			s.addTree(tree{path: name, value: one.Value})
		}
		s.values[one.Item] = one.Value
	}
	return s
}

func (s *state) addCopy(put *callargs.PutIn, manifest *blob.Manifest) {
	if put.Delete {
		spared, _ := filepattern.ParseExcludes(put.Spare) // The method reports the error.
		s.addTree(tree{path: put.Path, value: absent, spared: spared})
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
