// Package observer keeps the inventory of this machine. It looks at its sources, notes the orders that have run between
// two looks, and keeps the differences for the overlords. See internal/machine/inventory/DESIGN.md.
package observer

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/sys/await"
	"dominion/internal/work/steps"
)

const (
	lookEvery   = 10 * time.Minute
	firstSpread = time.Minute     // A machine without an inventory first looks within this time.
	slowDelay   = 2 * time.Minute // Slow sources wait at least so long after a start.
	orderWait   = 2 * time.Second // An order waits at most so long before it, and after it.
	readTime    = 5 * time.Minute // It limits one reading of a source.
)

// A statCache remembers the states of files until they change. *statcache.Cache is the real one.
type statCache interface {
	Refresh()
	Clear()
	Close()
}

// Options configure an Observer.
type Options struct {
	Sources []inventory.Source
	Skip    []string                // These sections are turned off.
	Scheme  func() inventory.Scheme // It is required.
	Stats   statCache               // Stats is the cache behind the stamps of Sources, or nil. Run closes it.
	Saved   []byte                  // Save has written it earlier.
	Save    func([]byte) error      // It is required, and returns when the data are durable.
	// Interrupted has the jobs that were running when the agent last went down.
	Interrupted []inventory.Job
	Log         *slog.Logger // It is required.
}

// Observer is safe for concurrent use. A nil Observer records nothing.
type Observer struct {
	opt     Options
	sources []*source
	unsaved chan struct{} // It has room for one request to save the book.
	again   chan struct{} // It has room for one request for a regular look soon.

	mu      sync.Mutex
	book    book
	scheme  inventory.Scheme
	running map[inventory.Job]bool
	version int64            // It grows with each change of the book.
	news    chan struct{}    // It is closed and replaced when a look or a report has ended.
	told    map[string]*told // The key is an overlord.
	changes int64            // It counts the differences that an order waits for. Ports come and go too often.
}

// New returns an Observer that has not looked yet.
func New(opt Options) *Observer {
	o := &Observer{
		opt: opt, unsaved: make(chan struct{}, 1), again: make(chan struct{}, 1), news: make(chan struct{}),
		running: make(map[inventory.Job]bool), told: make(map[string]*told),
	}
	o.book.load(opt.Saved, opt.Log)
	for _, s := range opt.Sources {
		if slices.Contains(opt.Skip, s.Section) {
			delete(o.book.Sections, s.Section)
			continue
		}
		if o.book.Sections[s.Section] == nil {
			o.book.Sections[s.Section] = new(section)
		}
		o.sources = append(o.sources, &source{Source: s, section: o.book.Sections[s.Section]})
	}
	for _, job := range opt.Interrupted {
		o.addJobLocked(job)
	}
	return o
}

// Run looks at the sources regularly and saves the book, until ctx ends. It does not wait for a look that hangs in the
// kernel, as one at a dead file server does.
func (o *Observer) Run(ctx context.Context) {
	if o == nil {
		return
	}
	if o.opt.Stats != nil {
		defer o.opt.Stats.Close()
	}
	soon, regular := time.NewTimer(0), time.NewTimer(slowDelay+rand.N(lookEvery-slowDelay))
	defer soon.Stop()
	defer regular.Stop()
	if len(o.opt.Saved) == 0 {
		soon.Reset(rand.N(firstSpread))
	}
	for {
		select {
		case <-soon.C:
			o.startLooks(ctx, quickSources)
		case <-regular.C:
			regular.Reset(lookEvery)
			o.startLooks(ctx, allSources)
		case <-o.again:
			regular.Reset(5 * time.Second) // The pending updates have changed with the packages or the lists.
		case <-o.unsaved:
			o.save()
		case <-ctx.Done():
			o.save()
			return
		}
	}
}

// Begin looks before a job that may change the machine. The caller calls end after the job, unless that goes on beyond
// this process. end looks again, and gives the overlord a moment to store what it has found.
func (o *Observer) Begin(ctx context.Context, overlord string, job inventory.Job) (end func()) {
	if o == nil {
		return func() {}
	}
	waiting, stop := context.WithTimeout(ctx, orderWait)
	defer stop()
	awaitAll(waiting, o.startLooks(ctx, quickSources))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running[job] = true
	o.addJobLocked(job)
	before := o.changes
	return func() {
		o.refreshStats(quickSources) // A look that is queued, and finds the job ended, must see its changes.
		o.mu.Lock()
		delete(o.running, job)
		o.mu.Unlock()
		waiting, stop := context.WithTimeout(ctx, orderWait)
		defer stop()
		awaitAll(waiting, o.startLooks(ctx, quickSources))
		o.mu.Lock()
		changed := o.changes != before
		o.mu.Unlock()
		if changed {
			_ = o.AwaitStored(waiting, overlord) // The report follows later then.
		}
	}
}

// NoteRead follows a job that only reads. Two such methods can fetch the package lists, and so change the updates.
func (o *Observer) NoteRead(ctx context.Context, method string) {
	if method == "package.pending" || method == steps.Method {
		o.startLooks(ctx, listsOnly)
	}
}

func (o *Observer) addJobLocked(job inventory.Job) {
	for _, s := range o.sources {
		if slices.Contains(s.Jobs, job) {
			continue
		}
		s.Jobs = append(s.Jobs, job)
		ended := slices.IndexFunc(s.Jobs, func(j inventory.Job) bool { return !o.running[j] })
		if len(s.Jobs) > inventory.MaxJobs && ended >= 0 {
			s.Jobs = slices.Delete(s.Jobs, ended, ended+1)
		}
	}
}

// LookNow reads all sources whatever their stamps say, and returns the problems by section.
func (o *Observer) LookNow(ctx context.Context) map[string]string {
	awaitAll(ctx, o.startLooks(ctx, forcedSources))
	o.mu.Lock()
	defer o.mu.Unlock()
	problems := make(map[string]string)
	for _, s := range o.sources {
		if s.problem != "" {
			problems[s.Section] = s.problem
		}
	}
	return problems
}

// OutsideSince returns the differences in some sections that were found after a time, and that no order explains.
// unwatched names those of the sections that the machine cannot or does not read.
func (o *Observer) OutsideSince(sections []string, t time.Time) (found []inventory.Difference, unwatched []string) {
	if o == nil {
		return nil, sections
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range sections {
		if !slices.ContainsFunc(o.sources, func(s *source) bool { return s.Section == name && s.problem == "" }) {
			unwatched = append(unwatched, name)
		}
	}
	for _, d := range o.book.Differences {
		if d.IsOutside() && d.TimeMs > t.UnixMilli() && slices.Contains(sections, d.Section) {
			found = append(found, d)
		}
	}
	return found, unwatched
}

func (o *Observer) announceLocked() {
	close(o.news)
	o.news = make(chan struct{})
}

func (o *Observer) appendLocked(d inventory.Difference) {
	var stored int64
	for _, t := range o.told {
		stored = max(stored, t.next)
	}
	if o.book.add(d, stored); len(d.Jobs) > 0 && d.Section != inventory.Ports {
		o.changes++
	}
	o.version++
	await.Notify(o.unsaved)
}

func awaitAll(ctx context.Context, ends []<-chan struct{}) {
	for _, end := range ends {
		select {
		case <-end:
		case <-ctx.Done():
			return
		}
	}
}
