package routes

import (
	"context"
	"slices"
	"time"

	"dominion/delegation"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
)

// firstListTime is how long after its arrival a sub-overlord's first list of machines is awaited.
const firstListTime = 3 * time.Second

// LoadDirectory reads the map and the stored directory.
func (rt *Router) LoadDirectory(ctx context.Context) error {
	if err := rt.LoadStoredMap(ctx); err != nil {
		rt.Log.Warn("cannot load the map from the store; using this host's own map", "error", err, "next",
			"dominion map build")
	}
	_, _ = rt.readDirectory() // Orders that need the map report it if it is unreadable.
	return rt.Directory.Load(ctx)
}

func (rt *Router) settleDirectory(ctx context.Context) error {
	now, sure := rt.TrustedTime()
	if !sure {
		now = time.Time{}
	}
	return rt.Directory.Settle(ctx, now)
}

// compareKeys asks for the keys of a name that an own machine has come to share with one below.
func (rt *Router) compareKeys(_ context.Context, c directory.Change) error {
	isShared := func(name string) bool { return rt.Directory.Last().IsBelow(name) && rt.Directory.Now().IsOwn(name) }
	if slices.ContainsFunc(c.Names.List(), isShared) {
		rt.surveys.ofTree.Wake()
	}
	return nil
}

// dropAwaited stops waiting for the removed machines of a rebuilt site.
func (rt *Router) dropAwaited(ctx context.Context, c directory.Change) error {
	if rt.Directory.Last().Awaited.Intersect(c.Names).Len() == 0 {
		return nil
	}
	rt.Directory.DropAwaited(c.Names)
	return rt.settleDirectory(ctx)
}

// AwaitFirstLists waits for the sub-overlords that have just connected to this process for the first time. Until they
// have listed their machines, the directory has only what was stored before the start, or nothing.
func (rt *Router) AwaitFirstLists(ctx context.Context) {
	for _, name := range rt.Fleet.Subs() {
		s := rt.Fleet.Session(name)
		for s != nil && time.Since(s.Since()) < firstListTime && !rt.Directory.HasListed(name) {
			if await.Sleep(ctx, 10*time.Millisecond) != nil {
				return
			}
		}
	}
}

// listSites returns the permanent machines of the overlords that have answered in a build or a survey. reports is that
// of the survey. Only the keys of names with several places matter.
func (rt *Router) listSites(
	tree delegation.Map, ix *delegation.Index, reports map[string]*report,
) (sites []directory.Site) {
	add := func(via, key string, below []delegation.Node) {
		names, keys := make([]string, 0, len(below)), make(map[string]string)
		var subs []string
		for _, n := range below {
			if said := reports[via].find(n.Name); said != nil && said.Ephemeral && !n.Overlord {
				continue
			}
			if via != "" { // The directory knows the own machines.
				names = append(names, n.Name)
			}
			if n.Overlord {
				subs = append(subs, n.Name)
			}
			if n.Fingerprint != "" && (len(ix.Ways(n.Name)) > 1 || rt.Directory.Last().FindClash(n.Name) != nil) {
				keys[n.Name] = n.Fingerprint
			}
		}
		sites = append(sites, directory.Site{
			Via: via, Machines: nameset.Of(names...), Subs: nameset.Of(subs...), Keys: keys, Key: key,
		})
	}

	add("", "", tree.Self.Below)
	for at, n := range tree.All() {
		if n.Overlord && n.Life == delegation.Alive && n.Problem == "" {
			add(at.String(), n.Fingerprint, n.Below)
		}
	}
	return sites
}
