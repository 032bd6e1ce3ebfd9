package cli

import (
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/document"
	"dominion/internal/phrase"
	"dominion/internal/ui"
)

const (
	maxOverlordRows = 50
)

// addMachines adds what the overlord's status lacks: the agents' versions, the gaps of the map, and the machines
// further down. It returns the line that counts those, if it has left them out.
func addMachines(ctx context.Context, d *document.Status, v treeView) (closing string) {
	if !v.whole {
		d.Versions = agentVersions(ctx, v.conn)
		s := v.askSummary(ctx)
		replaceMapNotices(d, s)
		return countFurtherDown(s)
	}
	resp, err := v.conn.Tree.Minions(ctx, connect.NewRequest(&apipb.TreeMinionsRequest{}))
	if err != nil { // the rest of the status may say why, as when the store is down
		text := "only this overlord's own machines are counted: " + call.DetailOf(err)
		d.Notices = append(d.Notices, document.Notice{Subject: "tree", Level: apipb.NoticeFailure, Text: text})
		return ""
	}
	replaceMapNotices(d, resp.Msg.GetSummary())
	d.CountTree(resp.Msg)
	return ""
}

// replaceMapNotices takes the notices of a summary, which may be nil, in place of those that the overlord had kept.
func replaceMapNotices(d *document.Status, s *apipb.TreeSummary) {
	if s != nil {
		d.Notices = slices.DeleteFunc(d.Notices, func(n document.Notice) bool { return n.Subject == "map" })
	}
	for _, n := range s.GetNotices() {
		d.Notices = append(d.Notices, document.NoticeOf(n))
	}
}

// overlordRows returns a row for each sub-overlord that answered. d may be nil.
func overlordRows(d *document.Tree) (t ui.Table) {
	if d == nil {
		return nil
	}
	for _, o := range d.Overlords {
		if o.Problem != "" {
			continue
		}
		text := fmt.Sprintf("%s: %d connected of %d", o.Path, o.Connected, o.Minions)
		if o.Brief {
			text += "; it reports no versions and no refusals"
		}
		t = append(t, []string{"via", text})
	}
	return limitOverlordRows(t)
}

// problemRows returns a row for each sub-overlord that did not answer. d may be nil.
func problemRows(d *document.Tree) (t ui.Table) {
	if d == nil {
		return nil
	}
	for _, o := range d.Overlords {
		if o.Problem == "" {
			continue
		}
		what := phrase.Plural(int(o.Minions), "machine") + " via " + o.Path
		if o.Minions == 0 {
			what = "any machines via " + o.Path + ", of which the map has none"
		}
		t = append(t, []string{"UNREACHABLE", what + ": " + o.Problem})
	}
	return limitOverlordRows(t)
}

func limitOverlordRows(t ui.Table) ui.Table {
	if more := len(t) - maxOverlordRows; more > 0 {
		return append(t[:maxOverlordRows], []string{t[0][0], fmt.Sprintf("%d more; see them all with -o json", more)})
	}
	return t
}
