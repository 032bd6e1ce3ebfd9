package alerts

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/text/truncate"
)

// warnAfter is how long a failure that may pass stays a line of information. Then it opens an event.
const warnAfter = 30 * time.Second

// loss counts the alerts that a destination will never get. It shows for maxAge, or until a test passes.
type loss struct {
	count int64
	why   string
	last  time.Time
}

func (s *Service) noteLoss(name string, n int64, why string) {
	if n == 0 {
		return
	}
	s.dropped.Add(float64(n))
	s.Log.Error("alerts were dropped", "destination", name, "alerts", n, "reason", why)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.losses[name] = loss{s.losses[name].count + n, why, time.Now()}
}

func (s *Service) countWaiting() (n float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.backlogs {
		n += float64(b.Count)
	}
	return n
}

// waitingLocked returns the length of a destination's longest queue.
func (s *Service) waitingLocked(name string) (n int64) {
	for _, b := range s.backlogs {
		if b.Destination == name && b.Recipient != parked { // A file may have been removed for good.
			n = max(n, b.Count)
		}
	}
	return n
}

// problemLocked describes what is wrong with a destination. passing reports that it may be over in a moment.
func (s *Service) problemLocked(name string) (text string, passing bool) {
	d, waiting := s.usable[name], s.waitingLocked(name)
	switch stored := s.stored[name]; {
	case s.damaged[name] != "":
		return s.damaged[name], false
	case d == nil && stored != nil && stored.unread:
		return "its stored settings cannot be read; add it again", false
	case d == nil && waiting > 0 && !s.gone[name]:
		return fmt.Sprintf("%d waiting to be sent, but this host has no usable destination of that name; "+
			"add it, or run: dominion alert remove %s", waiting, name), false
	case d == nil:
		return "", false
	}
	var failing []string
	passing = true
	for _, q := range d.queues() {
		if l := s.lanes[q]; l != nil && l.failure != nil {
			failing = append(failing, l.failure.Text)
			passing = passing && !l.failure.Lasting && time.Since(l.since) < warnAfter
		}
	}
	missing := s.missingGroups(d.Hook)
	switch lost := s.losses[name]; {
	case len(failing) > 0 && (!passing || lost.count == 0 && len(missing) == 0 && !slices.Contains(s.hidden, name)):
		if text = fmt.Sprintf("%d waiting; %s", waiting, failing[0]); len(failing) > 1 {
			text += fmt.Sprintf(" (and %d more recipients)", len(failing)-1)
		}
		return text, passing
	case lost.count > 0:
		return fmt.Sprintf("%d dropped, because %s; read dominion events, then run: dominion alert test %s",
			lost.count, lost.why, name), false
	case len(missing) > 0:
		return fmt.Sprintf("the group %s does not exist, so this destination gets the alerts of all machines",
			missing[0]), false
	case slices.Contains(s.hidden, name):
		return "the file " + d.file + " overrides the stored destination of the same name; remove one of them", false
	}
	return "", false
}

// Notices names the destinations that fail, and those that work.
func (s *Service) Notices() (out []*apipb.Notice) {
	add := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: "alerts", Level: level, Text: text})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.losses, func(_ string, l loss) bool { return time.Since(l.last) > maxAge })
	var working []string
	for _, name := range s.namesLocked() {
		switch text, passing := s.problemLocked(name); {
		case text == "" && s.usable[name] != nil:
			working = append(working, name)
		case text == "":
		case passing:
			add(apipb.NoticeInfo, name+": "+text)
		default:
			add(apipb.NoticeWarning, name+": "+text)
		}
	}
	if len(working) > 0 {
		add(apipb.NoticeInfo, "go to "+truncate.Marked(strings.Join(working, ", "), 200))
	}
	if len(out) == 0 && s.programs == 0 && s.Parent == nil { // A sub-overlord's events go to its parent.
		add(apipb.NoticeAdvice, "no destination is configured; see: dominion alert add --help")
	}
	return out
}

// namesLocked returns the sorted names of all destinations, and of those for which alerts wait.
func (s *Service) namesLocked() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(s.usable)), maps.Keys(s.stored))
	names = slices.AppendSeq(names, maps.Keys(s.damaged))
	for _, b := range s.backlogs {
		names = append(names, b.Destination)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
