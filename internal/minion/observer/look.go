package observer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/sys/await"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
)

// source is the state of one inventory.Source. Observer.mu guards it.
type source struct {
	inventory.Source
	*section
	stamp   string // It is from before the last reading. If it is empty, the next look reads.
	problem string
	looked  bool // This process has ended a look.
	mayPass bool // mayPass reports whether another reading with the same stamp may end the problem.

	busySince time.Time     // It is zero unless a goroutine looks.
	next      chan struct{} // It is closed after the look that has been asked for and has not begun. It may be nil.
	reread    bool          // That look ignores the stamp.
}

// reach says which sources a round of looks reads.
type reach int

const (
	quickSources reach = iota
	allSources         // It also retries those with a problem.
	forcedSources
	listsOnly
)

// startLooks begins a look at each source, after any that is under way. It returns channels that close at their ends.
// It omits those of sources that seem to hang, so that one dead file server does not delay every order.
func (o *Observer) startLooks(ctx context.Context, how reach) (ends []<-chan struct{}) {
	o.refreshStats(how)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.sources {
		if s.Slow && how == quickSources || how == listsOnly && s.Section != inventory.Lists {
			continue
		}
		if s.next == nil {
			s.next = make(chan struct{})
		}
		s.reread = s.reread || how == forcedSources || how == allSources && s.mayPass
		if s.busySince.IsZero() {
			s.busySince = time.Now()
			go o.lookWhileAsked(context.WithoutCancel(ctx), s) // Others may wait for the look; see also Run.
		}
		if busy := time.Since(s.busySince); busy > readTime {
			o.setProblemLocked(s, errLate)
			o.announceLocked()
		} else if busy < orderWait || how == forcedSources {
			ends = append(ends, s.next)
		}
	}
	return ends
}

// refreshStats makes the stamps show all changes until now. Only the looks around an order rely on the kernel's events.
func (o *Observer) refreshStats(how reach) {
	if o.opt.Stats == nil {
		return
	}
	o.opt.Stats.Refresh()
	if how == allSources || how == forcedSources {
		o.opt.Stats.Clear()
	}
}

var errLate = fmt.Errorf("reading this inventory section timed out after %s", readTime)

func (o *Observer) lookWhileAsked(ctx context.Context, s *source) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for s.next != nil {
		end, known := s.next, s.stamp
		if s.reread {
			known = ""
		}
		s.next, s.reread, s.busySince = nil, false, time.Now()
		// Only a look that begins after a job's end sees all of its effects.
		ended := slices.DeleteFunc(slices.Clone(s.Jobs), func(j inventory.Job) bool { return o.running[j] })
		o.mu.Unlock()
		found := o.read(ctx, &s.Source, known)
		o.mu.Lock()
		o.takeLocked(s, found, ended)
		close(end)
	}
	s.busySince = time.Time{}
}

// reading is the outcome of one look.
type reading struct {
	stamp     string
	unchanged bool // The stamp is the known one, so nothing was read.
	items     inventory.Items
	scheme    inventory.Scheme
	err       error
}

func (o *Observer) read(ctx context.Context, s *inventory.Source, knownStamp string) (out reading) {
	if s.Stamp != nil {
		if out.stamp = s.Stamp(); out.stamp == knownStamp {
			return reading{stamp: knownStamp, unchanged: true}
		}
	}
	ctx, stop := context.WithTimeoutCause(ctx, readTime, errLate)
	defer stop()
	var values map[string]string
	if values, out.err = s.Read(ctx); out.err == nil {
		out.items, out.err = inventory.NewItems(values)
	}
	if s.Section == inventory.Packages {
		out.scheme = o.opt.Scheme()
	}
	return out
}

// takeLocked records a look. The jobs in ended explain no later difference.
func (o *Observer) takeLocked(s *source, found reading, ended []inventory.Job) {
	if errors.Is(found.err, inventory.ErrUnsettled) {
		await.Notify(o.again) // That brings another look soon.
		return
	}
	before := o.version
	if s.Section == inventory.Lists && s.looked && found.stamp != s.stamp { // Their day may be the same.
		await.Notify(o.again)
	}
	s.stamp = found.stamp
	if !found.unchanged {
		o.setProblemLocked(s, found.err)
	}
	if found.scheme != "" {
		o.scheme = found.scheme
	}
	if s.problem == "" {
		now := time.Now().UnixMilli()
		if !found.unchanged && (s.LookedMs == 0 || found.items != s.Items) {
			o.appendLocked(s.describeDifference(found.items, now))
			if s.Items = found.items; s.Section == inventory.Packages && s.LookedMs != 0 {
				await.Notify(o.again)
			}
		}
		s.LookedMs = now
		s.Jobs = slices.DeleteFunc(s.Jobs, func(j inventory.Job) bool { return slices.Contains(ended, j) })
	}
	if o.version != before {
		o.announceLocked()
	}
}

func (o *Observer) setProblemLocked(s *source, err error) {
	problem := ""
	if err != nil {
		problem = truncate.Line(mask.Text(call.DetailOf(err)), inventory.MaxProblem)
	}
	_, isLasting := errors.AsType[inventory.LastingError](err)
	s.mayPass = err != nil && !isLasting

	if problem != s.problem || !s.looked {
		s.problem, s.looked = problem, true
		o.version++
	}
}

func (s *source) describeDifference(now inventory.Items, nowMs int64) inventory.Difference {
	d := inventory.Difference{Section: s.Section, Items: now, Whole: true, TimeMs: nowMs, SinceMs: s.LookedMs}
	if s.LookedMs == 0 {
		return d
	}
	d.Jobs = slices.Clone(s.Jobs[max(0, len(s.Jobs)-inventory.MaxJobs):])
	if patch, fits := s.Items.DiffWithin(now, inventory.MaxItems); fits {
		d.Items, d.Whole = patch, false
	}
	return d
}
