package ephemeral

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/targeting/siterecords"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	// pageBytes keeps a page below call.MaxArgs.
	pageBytes = 400 << 10
	rowBytes  = 140 // rowBytes bounds a machine's bytes beside its name and path.
	// askEvery is how often a sub-overlord with offline machines asks which of them are in maintenance above.
	askEvery = 4 * time.Second
)

// above is what a sub-overlord and its parent have told each other. Except for its atomic fields, the caller of report
// owns it.
type above struct {
	spared      atomic.Pointer[[]string] // spared is sorted.
	isConfirmed atomic.Bool              // isConfirmed reports whether the last report has reached the parent.

	session    time.Time                           // session is the start of the session that told belongs to.
	told       map[string]session.EphemeralMachine // told is nil until the parent has the whole list.
	tree       *directory.Directory                // tree is the directory at the time of told.
	versions   map[string]string                   // versions is the result of ListVersions at that time.
	asked      time.Time
	hasOffline bool // hasOffline reports whether told has an offline machine.
}

// spares reports whether an overlord above has a machine in maintenance.
func (a *above) spares(name string) bool {
	spared := a.spared.Load()
	return spared != nil && nameset.Contains(*spared, name)
}

// reportsOffline reports whether the parent must be asked for maintenances, or may have to hear that time has run out.
func (k *Keeper) reportsOffline() bool {
	return k.Parent != nil && (k.above.hasOffline || k.clocks.isCounting())
}

// report tells the parent what has changed. The parent answers when it has passed that on to the top.
func (k *Keeper) report(ctx context.Context) error {
	if k.Parent == nil {
		return nil
	}
	a := &k.above
	isConfirmed := false
	defer func() { a.isConfirmed.Store(isConfirmed) }()
	since, isConnected := k.Parent.Agent.Connected()
	if !since.Equal(a.session) {
		a.session = since
		a.told = nil
	}
	if !isConnected || k.isUnsettled() {
		return nil
	}

	now, tree := k.listSubtree(), k.Directory.Now()
	versions := k.Records.ListVersions()
	var changed, lists []string
	if a.told != nil {
		changed = siterecords.ListChanged(a.versions, versions)
		lists = tree.ListChangedSites(a.tree)
	}
	a.hasOffline = slices.ContainsFunc(slices.Collect(maps.Values(now)), func(m session.EphemeralMachine) bool {
		return m.IsOffline
	})

	pages := listChanges(a.told, now)
	isQuestionDue := a.hasOffline && time.Since(a.asked) >= askEvery
	needsMessage := len(lists) > 0 || len(changed) > 0 || isQuestionDue
	if len(pages) == 0 && needsMessage {
		pages = []session.EphemeralArgs{{}}
	}
	if len(pages) > 0 {
		last := &pages[len(pages)-1]
		last.HasNews = a.told == nil || len(lists) > 0
		last.Lists = lists
		last.Changed = changed
	}
	for _, page := range pages {
		if err := k.sendPage(ctx, page); err != nil {
			a.told = nil // The parent may have taken the page.
			return err
		}
	}
	a.told, a.tree = now, tree
	a.versions = versions
	isConfirmed = true
	return nil
}

func (k *Keeper) sendPage(ctx context.Context, page session.EphemeralArgs) error {
	ctx, stop := context.WithTimeout(ctx, sessiontable.CallTimeout)
	defer stop()
	var answer session.EphemeralResult
	if err := k.Parent.Agent.Ask(ctx, session.MethodEphemeral, page, &answer); err != nil {
		return err
	}

	spared, err := target.Unfold(answer.Spared)
	if err != nil {
		return call.Errorf(call.Invalid, "the parent's response to %s is invalid: %v", session.MethodEphemeral, err)
	}
	spared = nameset.Sort(spared)
	k.above.spared.Store(&spared)
	k.above.asked = time.Now()
	return nil
}

// listSubtree returns the ephemeral machines here and below, by their key.
func (k *Keeper) listSubtree() map[string]session.EphemeralMachine {
	all := k.Directory.ListReports()
	for _, m := range k.Storage.Ephemeral.ListOwn() {
		state, isInFleet := k.Fleet.State(m.Name)
		if !isInFleet { // It was revoked.
			continue
		}
		isExpected := k.Storage.Ephemeral.IsAwaited(m.Name) || k.isArriving(m.Name, state.Since)
		all[m.Name] = session.EphemeralMachine{
			Name: m.Name, AfterMs: m.After.Milliseconds(), SinceMs: m.Since.UnixMilli(), IsSuccessor: m.IsSuccessor,
			IsOffline: state.Session == nil && !isExpected, HasStopped: state.HasStopped(),
		}
	}
	return all
}

// listChanges returns the pages that turn one list into another. Without an old list they have the whole new one.
func listChanges(old, now map[string]session.EphemeralMachine) (pages []session.EphemeralArgs) {
	size := 0
	makeRoom := func(bytes int) *session.EphemeralArgs {
		if size += bytes; len(pages) == 0 || size > pageBytes {
			pages, size = append(pages, session.EphemeralArgs{}), bytes
		}
		return &pages[len(pages)-1]
	}

	for key := range old {
		if _, stays := now[key]; !stays {
			page := makeRoom(len(key) + 3)
			page.Gone = append(page.Gone, key)
		}
	}
	for key, m := range now {
		if old[key] != m {
			page := makeRoom(len(key) + rowBytes)
			page.Machines = append(page.Machines, m)
		}
	}
	if old == nil {
		makeRoom(0).IsLast = true
		pages[0].IsFirst = true
	}
	return pages
}
