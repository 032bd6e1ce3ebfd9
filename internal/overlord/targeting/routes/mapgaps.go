package routes

import (
	"context"
	"fmt"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	subjectMap     = "map"
	maxNoticeNames = 200 // bytes of folded names in a notice
)

// gaps are the differences between the tree and what orders reach.
type gaps struct {
	directory.Gaps
	conflicts, refused, departed, awaited nameset.Set

	problem string // problem says why there is no usable map.
	level   string // level is a warning only where orders go below sub-overlords by default.
}

func (rt *Router) findGaps() gaps {
	d, err := rt.readDirectory()
	g := gaps{conflicts: d.Conflicts, refused: d.ListRefused(), departed: d.ListDeparted(), level: apipb.NoticeAdvice}
	g.awaited = d.Awaited
	if rt.Config.Delegate {
		g.level = apipb.NoticeWarning
	}

	switch {
	case err != nil:
		g.problem = truncate.Line(err.Error(), maxDetailText)
	case rt.Config.LiveMap:
	case d.File != nil:
		g.Gaps = d.Gaps()
	case len(rt.Fleet.Subs()) > 0 || rt.Config.Delegate:
		g.problem = "no map has been built, so orders routed by the map reach no machine; run: dominion map build"
	}
	return g
}

// listNotices returns the lines for the status. Without named, they only count the machines.
func (g gaps) listNotices(named bool) (out []*apipb.Notice) {
	if g.problem != "" {
		out = append(out, &apipb.Notice{Subject: subjectMap, Level: g.level, Text: g.problem})
	}
	add := func(level string, names nameset.Set, one, many, next string) {
		text := fmt.Sprintf("%d %s", names.Len(), many)
		switch names.Len() {
		case 0:
			return
		case 1:
			text = "1 " + one
		}
		if named {
			text += ": " + truncate.Marked(target.Readable(names.String()), maxNoticeNames)
		}
		out = append(out, &apipb.Notice{Subject: subjectMap, Level: level, Text: text + "; " + next})
	}

	add(g.level, g.Missing, "machine is missing from the map", "machines are missing from the map",
		"run: dominion map build --append")
	add(g.level, g.conflicts, "name cannot be routed, because machines with different keys share it",
		"names cannot be routed, because machines with different keys share them", "see: dominion machines --delegate")
	add(g.level, g.refused, "machine is excluded, because it claims the name of another machine",
		"machines are excluded, because they claim the names of other machines",
		"rename it, or remove the other; if it has moved, run: dominion map build")
	add(g.level, g.departed, "machine has left its site, but labels, groups or maintenance are still set for its "+
		"name here",
		"machines have left their sites, but labels, groups or maintenance are still set for their names here",
		"remove those settings with: dominion machines remove NAME; or confirm a new machine of that name with: "+
			"dominion map build")
	add(g.level, g.awaited, "machine has not enrolled again at its rebuilt site",
		"machines have not enrolled again at their rebuilt sites",
		"sign their enrolment requests at the site, or remove the machines that will not return with: dominion "+
			"machines remove NAME")
	add(apipb.NoticeAdvice, g.Gone, "machine in the map has left the fleet",
		"machines in the map have left the fleet", "run: dominion map build")
	return out
}

// noteGaps finds the gaps, and keeps them for Notices. Those have no names, because an operator who is limited to one
// method can read the status.
func (rt *Router) noteGaps() gaps {
	g := rt.findGaps()
	if rt.Config.Delegate {
		rt.notices.Store(new(g.listNotices(false)))
	}
	return g
}

// Notices says what was last found wrong with the map, if orders use it by default.
func (rt *Router) Notices() []*apipb.Notice {
	if n := rt.notices.Load(); n != nil {
		return *n
	}
	return nil
}

// CheckMap brings Notices up to date, so that an event opens even if nobody looks at the status.
func (rt *Router) CheckMap(context.Context) error {
	rt.noteGaps()
	return nil
}
