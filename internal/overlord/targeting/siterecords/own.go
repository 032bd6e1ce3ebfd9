package siterecords

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	pageBytes  = 512 << 10 // Even if JSON escapes every byte, a page stays below session.MaxCallOutput.
	maxChanges = 256       // A parent that has missed more changes gets all records.
)

// own is what this overlord tells its parent.
type own struct {
	mu      sync.Mutex
	stamp   stamp
	sources []string
	now     *snapshot
	// byText finds a record by its content, so that equal records are one pointer.
	byText map[string]*session.MachineRecord
}

// stamp identifies all that the records are made from, except for the sources.
type stamp struct {
	directory      *directory.Directory
	maintenance    *storage.Maintenance
	labels, groups uint64
}

// snapshot is one version of the records. It never changes.
type snapshot struct {
	version   string
	names     nameset.Set
	machines  map[string]*session.MachineRecord
	catalogue session.GroupCatalogue
	changes   []change // changes leads up to this version, the oldest first.
}

// change is the step from one version to the next.
type change struct {
	from         string
	names        []string
	hasCatalogue bool
}

// ReadVersion returns the present version of this overlord's own records. It does not look for new sources of groups.
func (k *Keeper) ReadVersion() string { return k.readOwn().version }

// CheckVersion is ReadVersion for an answer to the parent.
func (k *Keeper) CheckVersion() string {
	k.noteSources()
	return k.ReadVersion()
}

func (k *Keeper) noteSources() {
	sources := k.sources.ListNames()
	k.own.mu.Lock()
	defer k.own.mu.Unlock()
	if !slices.Equal(sources, k.own.sources) {
		k.own.sources = sources
		k.own.stamp = stamp{}
	}
}

func (k *Keeper) readOwn() *snapshot {
	o := &k.own
	o.mu.Lock()
	defer o.mu.Unlock()
	now := stamp{
		directory: k.Directory.Now(), maintenance: k.Storage.Maintenance(),
		labels: k.Storage.Labels.Version(), groups: k.Storage.Groups.Version(),
	}
	if now != o.stamp {
		o.stamp = now
		o.now = k.collectOwnLocked().follow(o.now)
	}
	return o.now
}

func (k *Keeper) collectOwnLocked() *snapshot {
	d := k.own.stamp.directory
	next := &snapshot{
		names: d.ListClaimed(), machines: make(map[string]*session.MachineRecord, d.Names.Len()),
		catalogue: session.GroupCatalogue{Groups: make(map[string]session.GroupDefinition), Sources: k.own.sources},
	}
	for name, g := range k.Storage.LiveGroups() {
		next.catalogue.Groups[name] = session.GroupDefinition{Target: g.Live, Where: g.Where}
	}
	static := k.Storage.Groups.Fixed()
	for name := range static {
		next.catalogue.Groups[name] = session.GroupDefinition{}
	}

	groups := nameset.Invert(static)
	periods := k.own.stamp.maintenance.SelectOpen()
	byText := make(map[string]*session.MachineRecord)
	for _, name := range next.names.List() {
		record := session.MachineRecord{
			Labels: k.Storage.Labels.Of(name), Groups: groups[name], SinceMs: d.FindSinceMs(name),
		}
		for _, p := range periods[name] {
			record.Maintenance = append(record.Maintenance, session.MapMaintenance{
				SinceMs: apipb.Millis(p.Since), UntilMs: apipb.Millis(p.Until), Operator: p.By, Reason: p.Reason,
			})
		}

		text := fmt.Sprintf("%q %q %#v %d", record.Labels, record.Groups, record.Maintenance, record.SinceMs)
		if byText[text] == nil {
			byText[text] = k.own.byText[text]
		}
		if byText[text] == nil {
			byText[text] = new(record)
		}
		next.machines[name] = byText[text]
	}
	k.own.byText = byText
	return next
}

// follow gives a new snapshot its version and its changes. If nothing has changed, it returns the last one.
func (s *snapshot) follow(last *snapshot) *snapshot {
	s.version = rand.Text()
	if last == nil {
		return s
	}

	step := change{from: last.version, hasCatalogue: !reflect.DeepEqual(s.catalogue, last.catalogue)}
	for _, name := range s.names.With(last.names.List()...).List() {
		if s.machines[name] != last.machines[name] {
			step.names = append(step.names, name)
		}
	}
	if len(step.names) == 0 && !step.hasCatalogue {
		return last
	}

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

func (s *snapshot) makePage(in session.DirectoryArgs) session.DirectoryResult {
	changed, isChange := s.findChanges(in.Known)
	page := session.DirectoryResult{Version: s.version, IsChange: isChange}
	if changed.hasCatalogue && in.After == "" {
		page.Catalogue = &s.catalogue
	}

	from, found := slices.BinarySearch(changed.names, in.After)
	if found {
		from++
	}
	names := changed.names[from:]
	isCounted := make(map[*session.MachineRecord]bool)
	size := 0
	for i, name := range names {
		size += len(name) + 1
		if record := s.machines[name]; record != nil && !isCounted[record] {
			isCounted[record] = true
			size += directory.MeasureRecord(record)
		}
		if size > pageBytes {
			names = names[:i+1]
			page.Last = name
			break
		}
	}

	encode := func(r *session.MachineRecord) session.MachineRecord { return *r }
	shared, gone := directory.ShareRecords(names, s.machines, encode)
	page.Records = shared
	page.Gone = target.Fold(gone)
	return page
}

// answerParent answers session.directory, or relays the question along its path.
func (k *Keeper) answerParent(ctx context.Context, args []byte) (json.RawMessage, error) {
	var in session.DirectoryArgs
	if json.Unmarshal(args, &in) != nil || subquery.CheckDepth(len(in.Path)) != nil {
		return nil, call.Errorf(call.Invalid, "the request for labels and groups is malformed")
	}
	if len(in.Path) > 0 {
		return subquery.Relay(ctx, in.Path[0], in, k.askForPage)
	}
	if err := k.Storage.CheckNotHeld(); err != nil { // The restored labels may lack an exclusion.
		return nil, err
	}

	k.noteSources()
	page := k.readOwn().makePage(in)
	page.Key = pki.FingerprintOf(k.Keys.Server.Load().Leaf)
	return json.Marshal(page)
}

func (k *Keeper) askForPage(ctx context.Context, in session.DirectoryArgs) (json.RawMessage, error) {
	hop := in.Path[0]
	in.Path = in.Path[1:]
	return subquery.AskHop(ctx, k.Core, hop, session.MethodDirectory, in)
}

// ListVersions returns the versions that the parent must hear of, by path. That of this overlord has the key "".
func (k *Keeper) ListVersions() map[string]string {
	versions := map[string]string{"": k.ReadVersion()}
	d := k.Directory.Last()
	for _, via := range d.ListSites() {
		if r := d.FindRecords(via); r != nil {
			versions[via] = r.Version
		}
	}
	return versions
}

// ListChanged returns the sorted paths whose versions differ between two results of ListVersions.
func ListChanged(old, now map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(now)), func(via string) bool { return old[via] == now[via] })
}
