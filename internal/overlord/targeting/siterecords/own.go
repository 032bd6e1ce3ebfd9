package siterecords

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// own is what this overlord tells its parent.
type own struct {
	mu      sync.Mutex
	stamp   stamp
	sources []string
	now     *snapshot

	reading sync.Mutex            // reading is held while the keys are read.
	members map[string]enrol.Cert // members is what they were last read from.
}

// stamp identifies all that the records of this overlord are made from.
type stamp struct {
	directory      *directory.Directory
	maintenance    *storage.Maintenance
	policy         *policy.Policy
	labels, groups uint64
	sources        string
}

func (k *Keeper) readStampLocked() stamp {
	return stamp{
		directory: k.Directory.Now(), maintenance: k.Storage.Maintenance().Own(), policy: k.access.OwnPolicy(),
		labels: k.Storage.Labels.Version(), groups: k.Storage.Groups.Version(), sources: strings.Join(k.own.sources, " "),
	}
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
	k.own.sources = sources
}

// noteOwnState reads what has no version in memory, if another overlord needs it.
func (k *Keeper) noteOwnState(ctx context.Context) error {
	k.Directory.SetRevocations(k.access.Revocations())
	hasSites := len(k.Fleet.Subs()) > 0
	if hasSites {
		k.noteSources()
	}
	if !hasSites && k.Parent == nil && !k.Directory.Last().HasForeignMarks() {
		return nil
	}

	k.own.reading.Lock()
	defer k.own.reading.Unlock()
	members, err := k.Storage.Members(ctx)
	isSameMap := reflect.ValueOf(members).UnsafePointer() == reflect.ValueOf(k.own.members).UnsafePointer()
	if err != nil || isSameMap {
		return err
	}
	k.own.members = members
	keys := make(map[string]string, len(members))
	for name, c := range members {
		keys[name] = c.Fingerprint
	}
	k.Directory.SetOwnKeys(keys)
	return nil
}

func (k *Keeper) readOwn() *snapshot {
	o := &k.own
	o.mu.Lock()
	defer o.mu.Unlock()
	if now := k.readStampLocked(); now != o.stamp {
		o.stamp = now
		o.now = k.collectOwn(now, o.now).follow(o.now, rand.Text)
	}
	return o.now
}

func (k *Keeper) collectOwn(now stamp, last *snapshot) *snapshot {
	catalogue, findMarks := k.readMarks(now)
	if stored := k.access.StoredPolicy(); stored != nil {
		catalogue.Policies = stored.ListTexts()
	}

	d := now.directory
	next := newSnapshot(d.ListClaimed(), last, func(name string) session.MachineRecord {
		return session.MachineRecord{Marks: findMarks(name), SinceMs: d.FindSinceMs(name)}
	})
	next.catalogue = catalogue
	next.keys = d.ListOwnKeys()
	next.position = k.Storage.ReadPosition()
	return next
}

// readMarks returns this overlord's groups, and a function for what it says of a machine.
func (k *Keeper) readMarks(now stamp) (session.GroupCatalogue, func(name string) session.Marks) {
	catalogue := session.GroupCatalogue{
		Groups: make(map[string]session.GroupDefinition), Sources: strings.Fields(now.sources),
	}
	for name, g := range k.Storage.LiveGroups() {
		catalogue.Groups[name] = session.GroupDefinition{Target: g.Live, Where: g.Where}
	}
	static := k.Storage.Groups.Fixed()
	for name := range static {
		catalogue.Groups[name] = session.GroupDefinition{}
	}

	groups := nameset.Invert(static)
	periods := now.maintenance.SelectOpen()
	return catalogue, func(name string) session.Marks {
		return session.Marks{
			Labels: k.Storage.Labels.Of(name), Groups: groups[name], Maintenance: directory.EncodePeriods(periods[name]),
		}
	}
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
	if err := k.checkMayShareRecords(); err != nil {
		return nil, err
	}

	_, isChange := k.readOwn().findChanges(in.Known)
	continues := !isChange && in.Position != session.LogPosition{}
	if continues {
		if err := k.notePosition(ctx, in.Position); err != nil {
			return nil, err
		}
	}
	if err := k.TakeBackIfLost(ctx); err != nil {
		return nil, err
	}

	k.noteSources()
	_ = storage.TryBriefly(context.WithoutCancel(ctx), k.noteOwnState) // Otherwise a new key comes as a change.
	page := k.readOwn().makePage(in, pageBytes)
	page.Key = pki.FingerprintOf(k.Keys.Server.Load().Leaf)
	page.Continues = continues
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
