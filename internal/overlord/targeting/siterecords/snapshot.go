package siterecords

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	pageBytes  = 512 << 10 // Even if JSON escapes every byte, a page stays below session.MaxCallOutput.
	maxChanges = 256       // A peer that has missed more changes gets all records.
)

// snapshot is one version of the records for a peer. It never changes once it has its version.
type snapshot struct {
	version   string
	position  session.LogPosition
	names     nameset.Set
	machines  map[string]*entry
	keys      map[string]string
	catalogue session.GroupCatalogue
	changes   []change // changes leads up to this version, the oldest first.
}

// entry is the record of some machines.
type entry struct {
	session.MachineRecord
	digest [sha256.Size]byte
}

// change is the step from one version to the next.
type change struct {
	from         string
	names        []string
	hasCatalogue bool
}

// newSnapshot collects the records of some machines. A record that last has too is the same pointer, and so are equal
// new ones. last may be nil.
func newSnapshot(names nameset.Set, last *snapshot, find func(name string) session.MachineRecord) *snapshot {
	s := &snapshot{names: names, machines: make(map[string]*entry, names.Len())}
	fresh := make(map[[sha256.Size]byte]*entry)
	var previous *entry
	for _, name := range names.List() {
		record := find(name)
		switch {
		case last != nil && last.machines[name].has(record):
			previous = last.machines[name]
		case !previous.has(record):
			text, _ := json.Marshal(record) // Its fields cannot fail.
			digest := sha256.Sum256(text)
			previous = cmp.Or(fresh[digest], &entry{MachineRecord: record, digest: digest})
			fresh[digest] = previous
		}
		s.machines[name] = previous
	}
	return s
}

// has reports whether an entry, which may be nil, has a record.
func (e *entry) has(r session.MachineRecord) bool {
	if e == nil || e.SinceMs != r.SinceMs || e.IsPartial != r.IsPartial {
		return false
	}
	isSame := func(a, b session.Marks) bool {
		return a.Author == b.Author && maps.Equal(a.Labels, b.Labels) &&
			slices.Equal(a.Groups, b.Groups) && slices.Equal(a.Maintenance, b.Maintenance)
	}
	return isSame(e.Marks, r.Marks) && slices.EqualFunc(e.Above, r.Above, isSame) &&
		slices.EqualFunc(e.Aside, r.Aside, isSame)
}

// digestContent returns a version that is the same for the same content, in any process.
func (s *snapshot) digestContent() string {
	hash := sha256.New()
	buffer := bufio.NewWriter(hash) // It cannot fail.
	_ = json.NewEncoder(buffer).Encode(s.catalogue)
	for _, name := range s.names.List() {
		_, _ = buffer.WriteString(name + "\n")
		_, _ = buffer.Write(s.machines[name].digest[:])
	}
	_ = buffer.Flush()
	return hex.EncodeToString(hash.Sum(nil))
}

// follow gives a new snapshot its changes and a version. If nothing has changed, it returns the last one.
func (s *snapshot) follow(last *snapshot, newVersion func() string) *snapshot {
	if last == nil {
		s.version = newVersion()
		return s
	}

	step := change{from: last.version, hasCatalogue: !reflect.DeepEqual(s.catalogue, last.catalogue)}
	for _, name := range s.names.With(last.names.List()...).List() {
		if s.machines[name] != last.machines[name] || s.keys[name] != last.keys[name] {
			step.names = append(step.names, name)
		}
	}
	if len(step.names) == 0 && !step.hasCatalogue {
		return last
	}

	s.version = newVersion()
	s.changes = append(slices.Clone(last.changes), step)
	first, count := len(s.changes), 0
	for first > 0 && len(s.changes)-first < maxChanges && count <= s.names.Len()+maxChanges {
		first--
		count += len(s.changes[first].names)
	}
	s.changes = s.changes[first:]
	return s
}

// findChanges returns what has changed since a version. If that is not known, it returns everything and false.
func (s *snapshot) findChanges(since string) (all change, isKnown bool) {
	first := slices.IndexFunc(s.changes, func(c change) bool { return c.from == since })
	switch {
	case since == s.version:
		return change{}, true
	case first < 0:
		return change{names: s.names.List(), hasCatalogue: true}, false
	}

	for _, c := range s.changes[first:] {
		all.names = append(all.names, c.names...)
		all.hasCatalogue = all.hasCatalogue || c.hasCatalogue
	}
	all.names = nameset.Sort(all.names)
	return all, true
}

// makePage returns the page of about room bytes that a question asks for.
func (s *snapshot) makePage(in session.DirectoryArgs, room int) session.DirectoryResult {
	changed, isChange := s.findChanges(in.Known)
	page := session.DirectoryResult{
		Version: s.version, IsChange: isChange, Position: s.position, Keys: make(map[string]string),
	}
	if changed.hasCatalogue && in.After == "" {
		page.Catalogue = &s.catalogue
	}

	from, found := slices.BinarySearch(changed.names, in.After)
	if found {
		from++
	}
	names := changed.names[from:]
	isCounted := make(map[*entry]bool)
	for i, name := range names {
		room -= len(name) + 1
		if key := s.keys[name]; key != "" && s.machines[name] != nil {
			page.Keys[name] = key
			room -= len(name) + len(key)
		}
		if e := s.machines[name]; e != nil && !isCounted[e] {
			isCounted[e] = true
			room -= directory.MeasureRecord(&e.MachineRecord)
		}
		if room < 0 {
			names = names[:i+1]
			page.Last = name
			break
		}
	}

	encode := func(e *entry) session.MachineRecord { return e.MachineRecord }
	shared, gone := directory.ShareRecords(names, s.machines, encode)
	page.Records = shared
	page.Gone = target.Fold(gone)
	return page
}
