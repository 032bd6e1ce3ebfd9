package events

import (
	"context"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/store"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
)

// noticePrefix begins the name of a notice's event.
const noticePrefix = "overlord-"

// OutageSubject is that of notices about machines that have vanished. Their event is critical, like that of an offline
// machine, although the overlord itself works.
const OutageSubject = "outage"

// A text that names other things is raised anew when it has differed from the open event for firstDelay. The delay
// doubles each time up to longestDelay, and is firstDelay again after the event was right for calmTime.
const (
	firstDelay   = 30 * time.Second
	longestDelay = 16 * time.Minute
	calmTime     = time.Hour
)

// quantity matches a word that begins with a digit, and its unit: a count, an age, a size or a time.
var quantity = lazyregexp.New(`(^|[ (])[0-9][^ ,;]*( [A-Za-z]+)?`)

// problems sums up the notices of one subject.
type problems struct {
	level event.Level
	count int // It is 0 for the event of an earlier process.
	text  string
}

// raisedNotice is the open event of a subject.
type raisedNotice struct {
	problems
	at         time.Time
	delay      time.Duration
	staleSince time.Time // It is zero while the text is right.
}

func sumUpNotices(notices []*apipb.Notice) map[string]problems {
	current := make(map[string]problems)
	for _, n := range notices {
		if !n.IsProblem() {
			continue
		}
		name, level := noticePrefix+n.Subject, event.Warning
		if n.Level == apipb.NoticeFailure || n.Subject == OutageSubject {
			level = event.Critical
		}
		before := current[name]
		worse, other := before.text, n.Text
		if level > before.level {
			worse, other = other, worse
		}
		text := truncate.Line(strings.TrimSuffix(worse+" | "+other, " | "), event.MaxText)
		current[name] = problems{max(level, before.level), before.count + 1, text}
	}
	return current
}

// isSameWording reports whether two texts differ at most in their quantities, which also move the end of a cut text.
func isSameWording(a, b string) bool {
	if a == b {
		return true
	}
	const margin = 20 // A cut text ends with a mark, and perhaps with half of a word.
	areCut := min(len(a), len(b)) > event.MaxText-margin
	a, b = quantity().ReplaceAllString(a, "$1#"), quantity().ReplaceAllString(b, "$1#")
	if end := min(len(a), len(b)) - margin; areCut && end > 0 {
		return a[:end] == b[:end]
	}
	return a == b
}

// review notes the present problems, and returns the event that must replace this one, or nil.
func (r *raisedNotice) review(is problems, now time.Time) *raisedNotice {
	if r == nil || r.level != is.level || r.count != 0 && r.count != is.count {
		return &raisedNotice{problems: is, at: now, delay: firstDelay}
	}
	r.count = is.count
	switch {
	case isSameWording(r.text, is.text):
		r.staleSince = time.Time{}
		if now.Sub(r.at) > calmTime {
			r.delay = firstDelay
		}
	case r.staleSince.IsZero():
		r.staleSince = now
	case now.Sub(r.staleSince) >= r.delay:
		return &raisedNotice{problems: is, at: now, delay: min(2*r.delay, longestDelay)}
	}
	return nil
}

// loadRaised reads the open events of notices at the first call.
func (ek *Keeper) loadRaised(ctx context.Context) error {
	if ek.raised != nil {
		return nil
	}
	open, err := ek.Storage.DB.OpenEventsOf(ctx, ek.Config.Name)
	if err != nil {
		return err
	}
	ek.raised = make(map[string]*raisedNotice)
	for _, e := range open {
		if strings.HasPrefix(e.Name, noticePrefix) && e.Machine == ek.Config.Name {
			was := problems{level: event.Level(e.Level), text: e.Text}
			ek.raised[e.Name] = &raisedNotice{problems: was, at: e.Time, delay: firstDelay}
		}
	}
	ek.unchecked.add(ek.raised)
	return nil
}

// RaiseNotices opens an event for each subject with a problem, and closes the events of all others. Another level or
// number of problems is a new event at once, and another wording after a delay. Another age or count in a text is none.
// An event from before a start or a hold stays until its problems were checked again. Only one goroutine may call it.
func (ek *Keeper) RaiseNotices(ctx context.Context, notices []*apipb.Notice) error {
	if err := ek.loadRaised(ctx); err != nil {
		return err
	}
	var news []store.Event
	current, raised, now := sumUpNotices(notices), make(map[string]*raisedNotice), time.Now()
	kept := ek.unchecked.review(ek.raised, current, ek.Storage.Held(), ek.IsSettled.Load())
	for name := range ek.raised {
		if _, still := current[name]; kept[name] {
			raised[name] = ek.raised[name]
			delete(current, name)
		} else if !still {
			text := strings.TrimPrefix(name, noticePrefix) + " is in order again"
			news = append(news, store.Event{Name: name, Level: int(event.OK), Text: text, Since: now})
		}
	}
	for name, is := range current {
		raised[name] = ek.raised[name]
		if next := raised[name].review(is, now); next != nil {
			raised[name] = next
			news = append(news, store.Event{Name: name, Level: int(is.level), Text: is.text, Since: now})
		}
	}

	if err := ek.RaiseOwn(ctx, news, now); err != nil {
		return err
	}
	ek.raised = raised
	return nil
}
