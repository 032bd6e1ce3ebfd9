package directory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Keeper makes each directory from the one before. Reading never waits for the store or the network.
type Keeper struct {
	config  *settings.Config
	fleet   *sessiontable.Fleet
	storage *storage.Storage
	hooks   []Hooks
	isTop   bool

	onChange func()

	last atomic.Pointer[Directory]

	mu      sync.Mutex
	stamp   stamp                // stamp is that of last.
	asked   map[string]time.Time // asked says when each site was asked for what last has.
	keys    keyIndex             // keys is that of last.
	revoked *pki.RevocationList

	settling sync.Mutex
	settled  *Directory // settled is stored and announced.
	// hasImportedMap reports whether the store has metaMapImported.
	hasImportedMap bool
}

// stamp identifies the sources that the keeper reads by itself.
type stamp struct {
	members, ephemeral, groups, labels uint64
	maintenance                        *storage.Maintenance
}

// NewKeeper returns a Keeper that knows only the own machines until Load. It calls onChange, under its lock, after each
// new directory.
func NewKeeper(cfg *settings.Config, f *sessiontable.Fleet, s *storage.Storage, isTop bool, onChange func()) *Keeper {
	k := &Keeper{config: cfg, fleet: f, storage: s, isTop: isTop, onChange: onChange}
	k.restart(sources{})
	s.OnStripped = func(ctx context.Context, names nameset.Set) error {
		return k.Announce(ctx, Change{Kind: Succeeded, Names: names})
	}
	return k
}

// restart forgets all but some sources.
func (k *Keeper) restart(src sources) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.asked = make(map[string]time.Time)
	k.keys = newKeyIndex(src)
	k.settled = new(*k.publishLocked(&Directory{sources: src}, src))
	k.settled.record = src.record
}

// Last returns the newest directory at no cost. It may lack the changes of the own machines in the last second.
func (k *Keeper) Last() *Directory { return k.last.Load() }

// Now returns the present directory.
func (k *Keeper) Now() *Directory { return k.update(func(*sources) bool { return false }) }

// update builds the next directory if edit reports a change, or another source has one.
func (k *Keeper) update(edit func(*sources) bool) *Directory {
	k.mu.Lock()
	defer k.mu.Unlock()
	d, now := k.Last(), k.readStamp()
	if len(d.holders)+len(d.refused)+len(d.asides)+len(d.kept) == 0 { // Nothing rests on this overlord's own marks.
		k.stamp.groups, k.stamp.labels, k.stamp.maintenance = now.groups, now.labels, now.maintenance
	}
	if src := d.sources; edit(&src) || now != k.stamp {
		return k.publishLocked(d, src)
	}
	return d
}

func (k *Keeper) readStamp() stamp {
	s := k.storage
	return stamp{
		members: k.fleet.MemberVersion(), ephemeral: s.Ephemeral.Version(),
		groups: s.Groups.Version(), labels: s.Labels.Version(), maintenance: s.Maintenance().Own(),
	}
}

func (k *Keeper) publishLocked(last *Directory, src sources) *Directory {
	k.stamp = k.readStamp()
	src.self = k.config.Name
	src.own, src.subs = nameset.Of(k.fleet.Names()...), nameset.Of(k.fleet.Subs()...)

	src.reports = maps.Clone(src.reports)
	maps.DeleteFunc(src.reports, func(at string, _ session.EphemeralMachine) bool {
		return !src.subs.Has(findBranch(at))
	})
	src.pools = make(map[string][]Machine)
	for _, m := range src.reports {
		src.pools[m.Via] = append(src.pools[m.Via], Machine{
			Name: m.Name, Via: m.Via, IsEphemeral: true, SinceMs: m.SinceMs, IsSuccessor: m.IsSuccessor,
			IsOffline: m.IsOffline, HasStopped: m.HasStopped,
		})
	}
	for _, name := range src.own.List() {
		if m, ok := k.findOwnEphemeral(name); ok {
			src.pools[""] = append(src.pools[""], m)
		}
	}
	for _, pool := range src.pools {
		slices.SortFunc(pool, compareMachines)
	}

	return k.finishLocked(last, k.ReadClaims(last).buildNext(src, time.Now()))
}

func (k *Keeper) findOwnEphemeral(name string) (Machine, bool) {
	m, ok := k.storage.Ephemeral.Own(name)
	return Machine{Name: name, IsEphemeral: true, SinceMs: m.Since.UnixMilli(), IsSuccessor: m.IsSuccessor}, ok
}

// FindEphemeral returns the ephemeral machine of a name at any level, with its presence, or else the zero value.
func (k *Keeper) FindEphemeral(name string) Machine {
	if m, ok := k.findOwnEphemeral(name); ok {
		state, _ := k.fleet.State(name)
		m.IsOffline, m.HasStopped = state.Session == nil, state.HasStopped()
		return m
	}
	if places := k.Last().Find(name); len(places) == 1 && places[0].IsEphemeral {
		return places[0]
	}
	return Machine{}
}

// HasEphemeral reports whether any machine of the tree is ephemeral.
func (k *Keeper) HasEphemeral() bool {
	return len(k.Last().reports) > 0 || !k.storage.Ephemeral.IsEmpty()
}

// IsTakenBelow reports whether a new machine of this overlord may not claim a name.
func (k *Keeper) IsTakenBelow(name string, isEphemeral bool) bool {
	return !k.ReadClaims(k.Last()).mayClaim(Machine{Name: name, IsEphemeral: isEphemeral})
}

// SetFile names the map's file, which may be nil.
func (k *Keeper) SetFile(file *Routes) *Directory {
	return k.update(func(src *sources) bool {
		hasChanged := src.File != file
		src.File = file
		return hasChanged
	})
}

// SetSites takes the answers of overlords that were asked at one time. The others keep their last word.
func (k *Keeper) SetSites(sites []Site, asked time.Time, revoked *pki.RevocationList) *Directory {
	return k.update(func(src *sources) bool {
		maps.DeleteFunc(k.asked, func(via string, _ time.Time) bool { return src.sites[via].Via != via })
		last := *src
		src.sites = maps.Clone(src.sites)
		for _, site := range sites {
			if !asked.Before(k.asked[site.Via]) {
				src.sites[site.Via] = last.keepAwaited(site, revoked)
				k.asked[site.Via] = asked
			}
		}
		src.followSites(revoked)
		src.dropAwaited(src.hasReturned)
		return !maps.EqualFunc(last.sites, src.sites, Site.equal)
	})
}

// HasListed reports whether a sub-overlord has listed its machines since this process loaded the directory.
func (k *Keeper) HasListed(via string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, hasListed := k.asked[via]
	return hasListed
}

// ListReports returns a copy of what the sub-overlords have reported.
func (k *Keeper) ListReports() Reports { return maps.Collect(maps.All(k.Last().reports)) }

// SetReports replaces that.
func (k *Keeper) SetReports(reports Reports) {
	k.update(func(src *sources) bool {
		hasChanged := !maps.Equal(src.reports, reports)
		src.reports = reports
		return hasChanged
	})
}

// ReadVersion returns a value that changes with the directory, and with this overlord's own machines, labels, groups and
// maintenances. It builds nothing.
func (k *Keeper) ReadVersion() any {
	type version struct {
		stamp
		last *Directory
	}
	return version{stamp: k.readStamp(), last: k.Last()}
}

// ListChangedSites returns the sorted paths of the overlords whose permanent machines differ from those in an older
// directory. The path of this overlord is "".
func (d *Directory) ListChangedSites(old *Directory) (paths []string) {
	if d == old {
		return nil
	}
	isOwn := func(m Machine) bool { return m.Via == "" && !m.IsEphemeral }
	if !d.accepted.selectNames(isOwn).Equal(old.accepted.selectNames(isOwn)) {
		paths = append(paths, "")
	}
	for via, site := range d.sites { // A site that has gone is a change of its parent.
		if last, wasKnown := old.sites[via]; !wasKnown || !site.equal(last) {
			paths = append(paths, via)
		}
	}
	return nameset.Sort(paths)
}
