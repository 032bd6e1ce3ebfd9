package routes

import (
	"context"
	"fmt"

	"dominion/api/apipb"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	confirmLine    = "dominion machines confirm NAME --site SITE"
	subjectMap     = "map"
	maxNoticeNames = 200 // bytes of folded names in a notice
)

// gaps are the names that orders do not reach, or that need an operator's decision.
type gaps struct {
	conflicts, refused, departed, awaited nameset.Set
}

func (rt *Router) findGaps() gaps {
	d := rt.Directory.Now()
	return gaps{conflicts: d.Conflicts, refused: d.ListRefused(), departed: d.ListDeparted(), awaited: d.Awaited}
}

// listNotices returns the lines for the status. Without named, they only count the machines.
func (g gaps) listNotices(named bool) (out []*apipb.Notice) {
	add := func(names nameset.Set, one, many, next string) {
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
		out = append(out, &apipb.Notice{Subject: subjectMap, Level: apipb.NoticeWarning, Text: text + "; " + next})
	}

	add(g.conflicts, "name cannot be routed, because machines with different keys share it",
		"names cannot be routed, because machines with different keys share them",
		"rename or remove one of them, or choose one with: "+confirmLine)
	add(g.refused, "machine is excluded, because it claims the name of another machine",
		"machines are excluded, because they claim the names of other machines",
		"rename it, or remove the other; if it is the right one, run: "+confirmLine)
	add(g.departed, "machine has left its site, but labels, groups or maintenance are still set for its "+
		"name here",
		"machines have left their sites, but labels, groups or maintenance are still set for their names here",
		"remove those settings with: dominion machines remove NAME; or confirm a new machine of that name with: "+
			confirmLine)
	add(g.awaited, "machine has not enrolled again at its rebuilt site",
		"machines have not enrolled again at their rebuilt sites",
		"sign their enrolment requests at the site, or remove the machines that will not return with: dominion "+
			"machines remove NAME")
	return out
}

// noteGaps finds the gaps, and keeps them for Notices. Those have no names, because an operator who is limited to one
// method can read the status.
func (rt *Router) noteGaps() gaps {
	g := rt.findGaps()
	rt.notices.Store(new(g.listNotices(false)))
	return g
}

// Notices says what was last found wrong with the names in the tree.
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
