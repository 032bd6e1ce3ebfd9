// Package siterecords carries the labels, groups, maintenances and policies of sub-overlords up the tree, and a copy of
// those above down to each. DESIGN.md has the rules.
package siterecords

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

const (
	// askTime limits the silence of a sub-overlord, so that the operator has an answer within 5 s.
	askTime = 4500 * time.Millisecond
	// backgroundTime is that limit if nobody waits. It lets large records cross a slow link.
	backgroundTime = 10 * time.Minute
	// newcomerTime lets the news of an enrolment climb two levels.
	newcomerTime = 3 * time.Second
	// pollPause lies between two questions to a sub-overlord that keeps failing.
	pollPause = time.Minute
)

// Keeper fetches the records of the sub-overlords, and serves those of this overlord to its parent.
type Keeper struct {
	*core.Core
	access  *access.Control
	sources *groupsource.Sources

	own        own
	copies     copies
	received   received
	vouchers   vouchers
	takingBack sync.Mutex
	wake       chan struct{} // wake has a value when a site may be due.

	mu    sync.Mutex
	sites map[string]*site // The key is the path.
}

// site is the state of the questions to one sub-overlord. Keeper.mu covers its fields.
type site struct {
	turn chan struct{} // turn has a value while a question is open.

	begun, finished int       // These count the questions.
	isOutdated      bool      // isOutdated reports whether news has come since the last successful question began.
	began           time.Time // began is when the last question that has finished began.
	asked           time.Time // asked is when it finished.
	changed         time.Time // changed is when a question last found a change in the machines or groups that were known.
	reviewed        time.Time // reviewed is when the last review above began that has succeeded.
	failures        int       // failures counts the failed questions since the last success.
	err             error
}

// New returns a Keeper.
func New(co *core.Core, ac *access.Control, sources *groupsource.Sources) *Keeper {
	k := &Keeper{Core: co, access: ac, sources: sources, wake: make(chan struct{}, 1), sites: make(map[string]*site)}
	k.prepareCopies()
	return k
}

// StoringPart adds the storing of what sub-overlords have confirmed.
func (k *Keeper) StoringPart() core.Part {
	const what = "store what sub-overlords have confirmed"
	return core.Part{Tasks: []*core.Task{core.OnChange(what, k.storeConfirmations)}}
}

// Part adds the records to the daemon.
func (k *Keeper) Part() core.Part {
	return k.copies.sender.AddTo(core.Part{
		Load: func(ctx context.Context) error { return errors.Join(k.loadCopy(ctx), k.loadConfirmations(ctx)) },
		Run: func(ctx context.Context) {
			var sending sync.WaitGroup
			defer sending.Wait()
			sending.Go(func() { k.sendCopiesOnDemand(ctx) })
			k.followSites(ctx)
		},
		Tasks: []*core.Task{
			core.OnChange("read the keys and the group sources", k.noteOwnState),
			core.OnChange("take back this site's labels, groups and policy", k.TakeBackUnlessHeld),
			core.OnChange("ask machines at which sites they are", core.NeverFails(k.askForVouchers)).
				AlsoWhile(func() bool { return len(k.vouchers) > 0 }),
		},
		Life: directory.Hooks{
			directory.Arrived: func(context.Context, directory.Change) error {
				k.wakeUp()
				return nil
			},
			directory.Renamed: func(ctx context.Context, c directory.Change) error { return k.Directory.RenameKept(ctx, c) },
			directory.Removed: func(ctx context.Context, c directory.Change) error { return k.Directory.ForgetKept(ctx, c) },
		},
		Arrived: func(s *session.Session) {
			if s.Peer().Role == pki.Overlord {
				k.markOutdated(s.Peer().Name, nil, true)
				k.wakeUp()
				k.SendCopiesSoon()
			}
		},
		Notices:        func() []*apipb.Notice { return append(k.listNotices(), k.listUnconfirmedNotices()...) },
		RestoreEffects: k.listRestoreEffects,
		FromParent: []session.Route{
			core.AnswerParent(session.MethodDirectory, k.answerParent),
			session.HandleJSON(session.MethodLimits, k.receiveLimits),
			session.HandleJSON(session.MethodCopy, k.answerCopy),
			session.HandleJSON(session.MethodVouchBelow, k.relayVouch),
		},
		FromMachines: []session.Route{
			session.HandleJSON(session.MethodReview, k.answerReview),
			session.HandleJSON(session.MethodOwnRecords, k.answerOwnRecords),
		},
	})
}

// FetchNews asks the overlords of a branch whose records have changed or are missing, and waits for them. changed has
// their paths from the sub-overlord, as it says. A failure is repeated in the background.
func (k *Keeper) FetchNews(ctx context.Context, sub string, changed []string, isWholeBranch bool) {
	defer k.wakeUp()
	k.Refresh(ctx, k.markOutdated(sub, changed, isWholeBranch))
}

// markOutdated returns the paths of the overlords in a branch that have news, or have never answered.
func (k *Keeper) markOutdated(sub string, changed []string, isWholeBranch bool) (paths []string) {
	named := nameset.Of(changed...)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, via := range k.Directory.Now().ListSites() {
		branch, below, _ := strings.Cut(via, "/")
		if branch != sub {
			continue
		}
		if s := k.findSiteLocked(via); isWholeBranch || named.Has(below) || s.finished == 0 {
			s.isOutdated = true
			s.failures = 0
			paths = append(paths, via)
		}
	}
	return paths
}

func (k *Keeper) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *Keeper) findSiteLocked(via string) *site {
	if k.sites[via] == nil {
		k.sites[via] = &site{turn: make(chan struct{}, 1), isOutdated: true}
	}
	return k.sites[via]
}

// followSites asks each sub-overlord whose records may be out of date. A silent one delays no other.
func (k *Keeper) followSites(ctx context.Context) {
	var questions sync.WaitGroup
	defer questions.Wait()

	for ctx.Err() == nil {
		began := time.Now()
		due, pause := k.listDue()
		for _, via := range due {
			questions.Go(func() { k.refreshWithin(ctx, backgroundTime, []string{via}) })
		}
		_ = await.Sleep(ctx, min(4*time.Since(began), time.Second)) // A wave of changes must not take a whole core.

		select {
		case <-ctx.Done():
		case <-k.wake:
		case <-time.After(pause):
		}
	}
}

// listDue returns the sub-overlords to ask now, and the time until the next one is due.
func (k *Keeper) listDue() (due []string, pause time.Duration) {
	d := k.Directory.Last()
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.sites, func(via string, _ *site) bool { return !nameset.Contains(d.ListSites(), via) })

	pause = pollPause
	for _, via := range d.ListSites() {
		s := k.findSiteLocked(via)
		branch, _, _ := strings.Cut(via, "/")
		wait, isWanted := s.planQuestion()
		wait -= time.Since(s.asked)
		switch {
		case !isWanted || s.begun > s.finished || k.Fleet.Session(branch) == nil:
		case wait > 0:
			pause = min(pause, wait)
		default:
			due = append(due, via)
		}
	}
	return due, pause
}

// planQuestion returns how long after the last question to a sub-overlord the next one is due, if any.
func (s *site) planQuestion() (wait time.Duration, isWanted bool) {
	if s.failures > 0 {
		return min(time.Second<<min(s.failures-1, 6), pollPause), true
	}
	return 0, s.isOutdated
}

// Refresh asks the sub-overlords at some paths what has changed. It returns the sorted names of those that fail.
func (k *Keeper) Refresh(ctx context.Context, paths []string) (silent []string) {
	return k.refreshWithin(ctx, askTime, paths)
}

// AwaitNewcomers waits a moment for the records of those machines that this overlord has heard of before a sub-overlord
// between them has. That happens if it surveys the tree right after an enrolment.
func (k *Keeper) AwaitNewcomers(ctx context.Context, routes []groupmembers.Route, isSilent map[string]bool) {
	var deep []string
	for _, r := range routes {
		hops := strings.Split(r.Via, "/")
		isCutOff := slices.ContainsFunc(hops, func(hop string) bool { return isSilent[hop] })
		if len(hops) > 1 && !r.IsSecond && !isCutOff {
			deep = append(deep, r.Machines...)
		}
	}

	ctx, stop := context.WithTimeout(ctx, newcomerTime)
	defer stop()
	for {
		d := k.Directory.Last()
		isUnheard := func(via string) bool { return d.FindRecords(via) == nil }
		lagging := slices.DeleteFunc(d.ListIncompleteSites(deep), isUnheard)
		if len(lagging) == 0 || await.Sleep(ctx, newcomerTime/10) != nil || len(k.Refresh(ctx, lagging)) > 0 {
			return
		}
	}
}

func (k *Keeper) refreshWithin(ctx context.Context, wait time.Duration, paths []string) (silent []string) {
	if len(paths) == 0 {
		return nil
	}

	var mu sync.Mutex
	subquery.AskEach(ctx, wait, slices.Values(paths), func(ctx context.Context, via string) {
		if k.refreshSite(ctx, via) != nil {
			mu.Lock()
			defer mu.Unlock()
			silent = append(silent, path.Base(via))
		}
	})
	return nameset.Sort(silent)
}

// refreshSite returns when a question has finished that began after the call. Concurrent callers share it.
func (k *Keeper) refreshSite(ctx context.Context, via string) error {
	k.mu.Lock()
	s := k.findSiteLocked(via)
	begun := s.begun
	k.mu.Unlock()
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-s.turn }()

	k.mu.Lock()
	isTooLarge := call.CodeOf(s.err) == call.TooMany && time.Since(s.asked) < pollPause
	if s.finished > begun || isTooLarge {
		defer k.mu.Unlock()
		return s.err
	}
	s.begun++
	s.isOutdated = false
	k.mu.Unlock()

	began := time.Now()
	old := k.Directory.Last().FindRecords(via)
	err := k.fetchRecords(ctx, via)
	if old != nil && !k.Directory.Last().FindRecords(via).Extends(old) {
		k.mu.Lock()
		s.changed = time.Now()
		k.mu.Unlock()
	}
	k.noteOutcome(via, s, began, err)
	return err
}

func (k *Keeper) noteOutcome(via string, s *site, began time.Time, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.wakeUp()
	isNewProblem := s.err == nil && subquery.OutcomeOf(err) == subquery.Silent
	if isNewProblem {
		k.Log.Warn("a sub-overlord did not report its labels and groups", "machine", via, "error", err)
	}

	s.finished++
	s.began = began
	s.asked = time.Now()
	s.err = err
	switch {
	case err == nil:
		s.failures = 0
	case call.CodeOf(err) == call.TooMany:
		s.failures += 7 // That is the longest pause.
	default:
		s.failures++
	}
}

// listNotices names the sub-overlords whose records were refused.
func (k *Keeper) listNotices() []*apipb.Notice {
	k.mu.Lock()
	defer k.mu.Unlock()

	var refused []string
	for via, s := range k.sites {
		if call.CodeOf(s.err) == call.TooMany {
			refused = append(refused, path.Base(via))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	text := "the labels and groups of " + phrase.ReadableNames(nameset.Sort(refused)) + " are unknown here, because " +
		call.DetailOf(directory.ErrTooManyRecords()) + "; remove some there"
	return []*apipb.Notice{{Subject: "directory", Level: apipb.NoticeWarning, Text: text}}
}
