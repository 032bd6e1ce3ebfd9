package eventstore

import (
	"context"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
)

// noticePrefix begins the name of a notice's event.
const noticePrefix = "overlord-"

// OutageSubject is that of notices about machines that have vanished. Their event is critical, like that of an offline
// machine, although the overlord itself works.
const OutageSubject = "outage"

// A text that names other things is raised anew when it has differed from the open event for firstDelay. The delay
// doubles each time up to 16 minutes, and is firstDelay again after the event was right for calmTime.
const (
	firstDelay    = 30 * time.Second
	mostDoublings = 5
	calmTime      = time.Hour
)

// quantity matches a word that begins with a digit, and its unit: a count, an age, a size or a time.
var quantity = lazyregexp.New(`(^|[ (])[0-9][^ ,;]*( [A-Za-z]+)?`)

// problems sums up the notices of one subject.
type problems struct {
	level event.Level
	count int
	text  string

	isOfOtherVersion bool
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
		current[name] = problems{level: max(level, before.level), count: before.count + 1, text: text}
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

// isRewordedNotice reports whether the texts of two versions have equally many problems, and name the same things.
func isRewordedNotice(a, b string) bool {
	isCut := strings.HasSuffix(a, "…") || strings.HasSuffix(b, "…")
	if !isCut && strings.Count(a, " | ") != strings.Count(b, " | ") {
		return false
	}
	return event.IsReworded(quantity().ReplaceAllString(a, "$1#"), quantity().ReplaceAllString(b, "$1#"))
}

// isNoticeOutdated notes the present text, and reports whether the event has had another wording for its delay.
func isNoticeOutdated(open *OpenProblem, text string, now time.Time) bool {
	if open.IsOfOtherVersion && isRewordedNotice(open.Text, text) {
		open.Text = text
		open.IsOfOtherVersion = false
	}
	if isSameWording(open.Text, text) {
		open.staleSince = time.Time{}
		if now.Sub(open.RaisedAt) > calmTime {
			open.rewordings = 0
		}
		return false
	}

	if open.staleSince.IsZero() {
		open.staleSince = now
	}
	return now.Sub(open.staleSince) >= firstDelay<<min(open.rewordings, mostDoublings)
}

// RaiseNotices opens an event for each subject with a problem, and closes the events of all others. Another level or
// number of problems is a new event at once, and another wording after a delay. Another age or count in a text is none.
// An event from before a start or a hold stays until its problems were checked again. Only one goroutine may call it.
func (ek *Keeper) RaiseNotices(ctx context.Context, notices []*apipb.Notice) error {
	scope := Scope{Prefix: noticePrefix, IsCached: true, IsOutdated: isNoticeOutdated}
	isFirst := ek.findCached(scope) == nil
	open, err := ek.findOpen(ctx, scope)
	if err != nil {
		return err
	}
	if isFirst {
		ek.unchecked.add(open)
	}

	current := sumUpNotices(notices)
	kept := ek.unchecked.review(open, current, ek.Storage.Held(), ek.IsSettled.Load())
	scope.DescribeEnd = func(p *OpenProblem) string {
		if kept[p.Name] {
			return ""
		}
		return strings.TrimPrefix(p.Name, noticePrefix) + " is OK again"
	}

	var present []Problem
	for name, is := range current {
		if !kept[name] {
			present = append(present, Problem{Name: name, Level: is.level, Key: strconv.Itoa(is.count), Text: is.text})
		}
	}
	return ek.Sync(ctx, scope, present, time.Now())
}
