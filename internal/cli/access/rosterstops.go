package access

import (
	"context"
	"fmt"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
)

// listStops describes the work that a version would stop or start. It is the overlord's word, and must not keep a
// keeper from signing, so a failure is one more text.
func listStops(ctx context.Context, conn *client.Conn, v *client.Roster) (texts []string) {
	resp, err := conn.RosterPreview.PreviewRoster(ctx, &apipb.PreviewRosterRequest{Text: v.Text})
	if err != nil {
		why := call.DetailOf(err)
		return []string{"the overlord cannot tell which schedules, rules and orders this version stops: " + why}
	}

	for _, w := range resp.GetStopped() {
		texts = append(texts, describeStop(w))
	}
	if n := int(resp.GetHidden()); n > 0 {
		texts = append(texts, fmt.Sprintf("this version stops work that you may not read (%s); "+
			"root on the overlord's host can list it with: dominion roster edit --dry-run --file FILE",
			phrase.Plural(n, "item")))
	}
	texts = append(texts, describeGranted(resp)...)
	if resp.GetHasSubOverlords() {
		texts = append(texts, "orders and rules that were created at a sub-overlord are not checked here; check the "+
			"new version there with: dominion roster edit --dry-run --file FILE")
	}
	return texts
}

// describeGranted names the waiting requests that a version would let go ahead.
func describeGranted(m *apipb.PreviewRosterResponse) (texts []string) {
	for _, r := range m.GetGranted() {
		verb := "starts"
		if r.Uncertain {
			verb = "may start"
		}
		texts = append(texts, fmt.Sprintf("this version %s the pending request of %s without further approval: "+
			"%.300s; to prevent that: dominion reject %s", verb, r.Operator, r.Summary, shellword.Quote(r.Id)))
	}
	if n := int(m.GetHiddenGranted()); n > 0 {
		texts = append(texts, fmt.Sprintf("this version may start %s that you may not read, without further approval",
			phrase.Plural(n, "pending request")))
	}
	return texts
}

func describeStop(w *apipb.StoppedWork) string {
	what, advice := w.Kind+" "+w.Name, ""
	switch w.Kind {
	case roster.Schedule:
		advice = "; " + schedules.DescribeTakeover(shellword.Quote(w.Name), true)
	case roster.Rules:
		what = "rules for " + w.Name
		advice = "; anyone who is authorised by the new version can sign them again with: dominion rule sign " +
			shellword.Quote(w.Name)
	case roster.Order:
		what = "job " + w.Name
		advice = "; a command that has already started keeps running"
	}

	verb, where := "stops", ""
	if w.Uncertain {
		verb = "may stop"
	}
	if w.Machines != "" {
		where = fmt.Sprintf(" on %.200s", w.Machines)
	}
	return fmt.Sprintf("this version %s the %s of %s%s: %s%s", verb, what, w.Operator, where, w.Reason, advice)
}
