package routes

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/delegation"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	subjectMap     = "map"
	maxNoticeNames = 200 // bytes of folded names in a notice
)

// gaps are the differences between the tree and its map. The names are sorted.
type gaps struct {
	missing   []string // The map has no true route to these machines.
	gone      []string // Only the map has these machines.
	conflicts []string
}

func (s *survey) findGaps() (g gaps) {
	for _, c := range delegation.Conflicts(s.tree) {
		g.conflicts = append(g.conflicts, c.Name)
	}
	if s.mapped == nil {
		return g
	}
	barred := s.mapped.Unrouted(s.ix.Names())
	for _, name := range s.ix.Names() {
		if _, isBarred := slices.BinarySearch(barred, name); isBarred || s.unmapped[name] && !s.isEphemeral(name) {
			g.missing = append(g.missing, name)
		}
	}
	g.missing = nameset.Subtract(g.missing, g.conflicts)
	if !slices.Equal(s.mapped.Names(), s.ix.Names()) {
		g.gone = nameset.Subtract(s.mapped.Names(), s.ix.Names())
	}
	return g
}

// mapNotices says what orders by the map would miss. That is a problem only where they are the default. Without
// named, the texts only count the machines.
func (rt *Router) mapNotices(s *survey, g gaps, named bool) (out []*apipb.Notice) {
	level := apipb.NoticeAdvice
	if rt.Config.Delegate {
		level = apipb.NoticeWarning
	}
	add := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: subjectMap, Level: level, Text: text})
	}
	addNames := func(level string, names []string, one, many, next string) {
		text := fmt.Sprintf("%d %s", len(names), many)
		switch len(names) {
		case 0:
			return
		case 1:
			text = "1 " + one
		}
		if named {
			text += ": " + truncate.Marked(target.Readable(target.Fold(names)), maxNoticeNames)
		}
		add(level, text+"; "+next)
	}
	switch {
	case s.mapErr != nil:
		add(level, truncate.Line(s.mapErr.Error(), maxDetailText))
	case s.mapped == nil && (len(s.subs) > 0 || rt.Config.Delegate):
		add(level, "there is none, so orders by the map reach no machine; run: dominion map build")
	}
	addNames(level, g.missing, "machine is missing from the map", "machines are missing from the map",
		"run: dominion map build --append")
	addNames(level, g.conflicts, "name is not routed, because machines with different keys share it",
		"names are not routed, because machines with different keys share them", "see: dominion machines --delegate")
	addNames(apipb.NoticeAdvice, g.gone, "machine of the map has left the fleet",
		"machines of the map have left the fleet", "run: dominion map build")
	return out
}

// notedGaps are the findings of one survey.
type notedGaps struct {
	notices  []*apipb.Notice
	mapped   *delegation.Index
	answered map[string]bool // answered has the paths of the sub-overlords that listed their machines.
}

// noteGaps keeps the problems that a survey found, for Notices. They have no names, because an operator who is
// limited to one method can read the status.
func (rt *Router) noteGaps(s *survey) {
	if !rt.Config.Delegate {
		return
	}

	before := cmp.Or(rt.notices.Load(), new(notedGaps))
	now := &notedGaps{notices: rt.mapNotices(s, s.gaps, false), mapped: s.mapped, answered: make(map[string]bool)}
	seesLess := false
	for _, sub := range s.subs {
		now.answered[sub.via] = sub.report != nil
		seesLess = seesLess || sub.report == nil && before.answered[sub.via]
	}

	// Below a sub-overlord that restarts, a survey has only the machines of the map, so it finds no gap there.
	if seesLess && now.mapped == before.mapped && len(now.notices) < len(before.notices) {
		return
	}
	rt.notices.Store(now)
}

// Notices says what the newest survey found wrong with the map, if orders use it by default.
func (rt *Router) Notices() []*apipb.Notice {
	if n := rt.notices.Load(); n != nil {
		return n.notices
	}
	return nil
}

// CheckMap compares the map with the tree for Notices, so that an event opens even if nobody looks at the status.
func (rt *Router) CheckMap(ctx context.Context) error {
	if !rt.Config.Delegate {
		return nil
	}
	_, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listTotal})
	return err
}
