package ephemeral

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/storage"
	"dominion/internal/store/meta"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxPerSub limits the machines that one direct sub-overlord may report.
const maxPerSub = 100_000

// metaBelow has the ephemeral machines of the sub-overlords, by their key. A row tells a later process which machines
// have gone meanwhile, and which names to report as unreachable while their sub-overlord is offline.
var metaBelow = meta.NewFamily[session.EphemeralMachine]("ephemeral_below/", meta.JSON, meta.Warn)

// keyOf returns the path of a machine with slashes. It tells apart machines of one name.
func keyOf(m session.EphemeralMachine) string { return path.Join(m.Via, m.Name) }

func firstHop(m session.EphemeralMachine) string {
	hop, _, _ := strings.Cut(m.Via, "/")
	return hop
}

// below has what the sub-overlords have reported. Each Via begins with the direct sub-overlord.
type below struct {
	mu       sync.Mutex
	machines map[string]session.EphemeralMachine // The key is that of keyOf.
	listed   map[string]map[string]bool          // listed has the keys of each sub-overlord's unfinished whole list.
	reviewed *grounds                            // reviewBelow has last succeeded on these, if ever.
}

// grounds identifies what decides, beside the reports, whether a sub-overlord may claim a name.
type grounds struct {
	file    *delegation.Index
	members *string
}

func (b *below) listForParent() map[string]session.EphemeralMachine {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := make(map[string]session.EphemeralMachine, len(b.machines))
	maps.Copy(all, b.machines)
	return all
}

func (k *Keeper) loadBelow(ctx context.Context) error {
	rows, err := metaBelow.All(ctx, k.Storage.DB)
	b := &k.below
	b.mu.Lock()
	defer b.mu.Unlock()
	b.machines, b.listed = make(map[string]session.EphemeralMachine, len(rows)), make(map[string]map[string]bool)
	for _, m := range rows {
		b.machines[keyOf(m)] = m
	}
	k.publishLocked()
	return err
}

// checkPage returns a page's machines and gone keys as this overlord sees them, or an error if it is malformed.
func checkPage(sub string, page session.EphemeralArgs) (put []session.EphemeralMachine, gone []string, _ error) {
	for _, m := range page.Machines {
		hops := []string{m.Name}
		if m.Via != "" {
			hops = append(hops, strings.SplitN(m.Via, "/", call.MaxHops+1)...)
		}
		isBad := func(hop string) bool {
			low, err := call.ParseName(hop)
			return err != nil || low != hop
		}
		if len(hops) > call.MaxHops || slices.ContainsFunc(hops, isBad) ||
			m.AfterMs <= 0 || m.AfterMs > enrol.MaxEphemeral.Milliseconds() {
			return nil, nil, call.Errorf(call.Invalid, "the ephemeral machine %.80q is malformed", m.Name)
		}
		m.Via = path.Join(sub, m.Via)
		put = append(put, m)
	}
	for _, key := range page.Gone {
		gone = append(gone, sub+"/"+key) // path.Join would resolve "..".
	}
	return put, gone, nil
}

// receive answers session.ephemeral.
func (k *Keeper) receive(ctx context.Context, s *session.Session, page session.EphemeralArgs) (any, error) {
	sub := s.Peer().Name
	if !k.Fleet.IsSub(sub) {
		return nil, call.Errorf(call.Denied, "only a sub-overlord reports ephemeral machines")
	}
	if err := k.Storage.CheckNotHeld(); err != nil {
		return nil, err
	}
	put, gone, err := checkPage(sub, page)
	if err != nil {
		return nil, err
	}

	b := &k.below
	b.mu.Lock()
	defer b.mu.Unlock()
	had := b.listKeysLocked(func(m session.EphemeralMachine) bool { return firstHop(m) == sub })
	isKnown := func(m session.EphemeralMachine) bool { return b.machines[keyOf(m)].Name != "" }
	if len(had)+len(slices.DeleteFunc(slices.Clone(put), isKnown)) > maxPerSub {
		return nil, call.Errorf(call.TooMany, "more than %d ephemeral machines", maxPerSub)
	}

	gone = append(gone, b.trackListLocked(sub, page, put, had)...)
	if err := k.applyLocked(ctx, put, gone); err != nil {
		return nil, err
	}
	return session.EphemeralResult{Spared: target.Fold(k.listSparedLocked(sub))}, nil
}

func (b *below) listKeysLocked(fits func(session.EphemeralMachine) bool) (keys []string) {
	for key, m := range b.machines {
		if fits(m) {
			keys = append(keys, key)
		}
	}
	return keys
}

// trackListLocked follows the pages of a whole list. After the last it returns those of had that the list lacks.
func (b *below) trackListLocked(
	sub string, page session.EphemeralArgs, put []session.EphemeralMachine, had []string,
) (gone []string) {
	if page.IsFirst {
		b.listed[sub] = make(map[string]bool)
	}
	listed := b.listed[sub]
	if listed == nil || len(listed) > maxPerSub {
		delete(b.listed, sub)
		return nil
	}

	for _, m := range put {
		listed[keyOf(m)] = true
	}
	if !page.IsLast {
		return nil
	}
	delete(b.listed, sub)
	return slices.DeleteFunc(had, func(key string) bool { return listed[key] })
}

func (k *Keeper) listSparedLocked(sub string) (spared []string) {
	periods, now := k.Storage.Maintenance(), time.Now()
	for _, m := range k.below.machines {
		if firstHop(m) == sub && (periods.Covers(m.Name, now) || k.above.spares(m.Name)) {
			spared = append(spared, m.Name)
		}
	}
	return spared
}

// applyLocked stores changes. The machines that have gone, or have a successor, first lose their work and their labels.
func (k *Keeper) applyLocked(ctx context.Context, put []session.EphemeralMachine, gone []string) error {
	b := &k.below
	gone = slices.DeleteFunc(gone, func(key string) bool { return b.machines[key].Name == "" })
	if len(put)+len(gone) == 0 {
		return nil
	}

	var changed []session.EphemeralMachine
	ended := slices.Clone(gone)
	for _, m := range put {
		old, isKnown := b.machines[keyOf(m)]
		if isKnown && old.SinceMs != m.SinceMs {
			ended = append(ended, keyOf(m))
		}
		if m.IsOffline, old.IsOffline = false, false; m != old { // The store does not follow sessions.
			changed = append(changed, m)
		}
	}
	leaving := k.selectPublishedLocked(ended)
	if err := k.storeBelow(ctx, changed, gone, leaving); err != nil {
		return err
	}
	if len(leaving) > 0 {
		k.Storage.Ephemeral.WhileLeaving(leaving, k.Jobs.Review)
	}

	for _, key := range gone {
		delete(b.machines, key)
	}
	for _, m := range put {
		b.machines[keyOf(m)] = m
	}
	k.publishLocked()
	if len(leaving) == 0 {
		return nil
	}
	return k.forget(ctx, leaving)
}

// selectPublishedLocked returns the sorted names of those of some keys whose claims this overlord has accepted.
func (k *Keeper) selectPublishedLocked(keys []string) (names []string) {
	for _, key := range keys {
		m := k.below.machines[key]
		if found, ok := k.FindEphemeral(m.Name); ok && strings.Join(found.Via, "/") == m.Via {
			names = append(names, m.Name)
		}
	}
	return nameset.Sort(names)
}

func (k *Keeper) storeBelow(ctx context.Context, changed []session.EphemeralMachine, gone, leaving []string) error {
	if len(changed)+len(gone) == 0 {
		return nil
	}

	err := k.Storage.UpdateCerts(ctx, func(t storage.EnrolTx) error {
		stripped, err := k.Storage.StripMachines(t, leaving)
		for _, name := range stripped {
			err = cmp.Or(err, t.Audit(&auditpb.Record{
				Actor: k.Actor(), Action: storage.ActionRetire, Subject: name,
				Detail: "it has gone from its sub-overlord, and loses its labels and groups here",
			}))
		}
		for _, key := range gone {
			err = cmp.Or(err, metaBelow.At(key).Delete(ctx, t.Tx))
		}
		for _, m := range changed {
			err = cmp.Or(err, metaBelow.At(keyOf(m)).Set(ctx, t.Tx, m))
		}
		return err
	})
	return cmp.Or(err, k.Storage.LoadGroups(context.WithoutCancel(ctx)))
}

func (k *Keeper) findGrounds() (g grounds) {
	if names := k.Fleet.Names(); len(names) > 0 { // The fleet replaces its list at each change.
		g.members = &names[0]
	}
	g.file = k.Routes.FileIndex()
	return g
}

// publishLocked gives the other parts the machines below. A sub-overlord cannot claim the name of a permanent machine
// that is enrolled here, or that the map has elsewhere. A name that several ephemeral machines have is not routed.
func (k *Keeper) publishLocked() {
	b := &k.below
	if len(b.machines) == 0 {
		k.Storage.Ephemeral.SetBelow(nil, nil)
		return
	}

	file := k.Routes.FileIndex()
	accepted := make(map[string]storage.EphemeralState, len(b.machines))
	var clashes []string
	for _, m := range b.machines {
		via := delegation.Path(strings.Split(m.Via, "/"))
		_, isTaken := accepted[m.Name]
		_, isOwn := k.Storage.Ephemeral.Own(m.Name)
		_, isEnrolledHere := k.Fleet.State(m.Name)
		switch {
		case isTaken || isOwn:
			clashes = append(clashes, m.Name)
		case !isEnrolledHere && !isMappedElsewhere(file, m.Name, via):
			accepted[m.Name] = storage.EphemeralState{
				Via: via, After: time.Duration(m.AfterMs) * time.Millisecond, Since: time.UnixMilli(m.SinceMs),
				IsSuccessor: m.IsSuccessor, IsOffline: m.IsOffline,
			}
		}
	}
	for _, name := range clashes {
		delete(accepted, name)
	}
	k.Storage.Ephemeral.SetBelow(accepted, nameset.Sort(clashes))
}

func isMappedElsewhere(file *delegation.Index, name string, via delegation.Path) bool {
	return file != nil && slices.ContainsFunc(file.Ways(name), func(way delegation.Path) bool {
		return !slices.Equal(way[:len(way)-1], via)
	})
}

// reviewBelow drops the machines of sub-overlords that have left, and judges the claims again if their grounds differ.
func (k *Keeper) reviewBelow(ctx context.Context) error {
	b := &k.below
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.machines) == 0 || k.Storage.Held() {
		return nil
	}
	now := k.findGrounds()
	if b.reviewed != nil && now == *b.reviewed {
		return nil
	}

	subs := k.Fleet.Subs()
	gone := b.listKeysLocked(func(m session.EphemeralMachine) bool { return !nameset.Contains(subs, firstHop(m)) })
	if err := k.applyLocked(ctx, nil, gone); err != nil {
		return err
	}
	k.publishLocked()
	b.reviewed = &now
	return nil
}
