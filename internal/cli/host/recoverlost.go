package host

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// maxNames limits the bytes of the names in a line of recover.
const maxNames = 300

// effectDoc is the JSON form of an apipb.RestoreEffect.
type effectDoc struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"`
	State    string `json:"state"`
	Machines string `json:"machines,omitempty"`
	Detail   string `json:"detail,omitempty"`
	Next     string `json:"next,omitempty"` // Next is a command for the time after the hold.
}

// lostDoc is the JSON form of an apipb.LostChange.
type lostDoc struct {
	Time    *time.Time `json:"time"`
	Actor   string     `json:"actor"`
	Action  string     `json:"action"`
	Subject string     `json:"subject"`
}

func (d *recoveryDoc) addLosses(m *apipb.RecoverResponse) {
	for _, e := range m.Effects {
		d.Effects = append(d.Effects, effectDoc{e.Kind, e.Name, e.State, e.Machines, e.Detail, suggestNext(m, e)})
	}
	for _, c := range m.Lost {
		d.Lost = append(d.Lost, lostDoc{document.TimeOfMs(c.TimeMs), c.Actor, c.Action, c.Subject})
	}
}

// suggestNext returns the command that starts a schedule again. If the last that is known of the schedule is a change
// that signing would undo, the command only shows it.
func suggestNext(m *apipb.RecoverResponse, e *apipb.RestoreEffect) string {
	switch {
	case e.Kind != "schedule", e.Name == "":
		return ""
	case isOutdated(m, e):
		return "dominion schedule show " + e.Name
	}
	return "dominion schedule sign " + e.Name
}

// isOutdated reports whether a schedule was stopped, paused or replaced after the version that the overlord has.
func isOutdated(m *apipb.RecoverResponse, e *apipb.RestoreEffect) bool {
	for _, c := range slices.Backward(m.Lost) {
		if c.Subject == "schedule/"+e.Name {
			return c.Action == "schedule.end" || c.Action == "schedule.pause" ||
				c.Action == "schedule.set" && e.State == "stopped"
		}
	}
	return false
}

// describeLosses returns the lines about lost changes, and about what the end of the hold does besides jobs and tokens.
func describeLosses(m *apipb.RecoverResponse, done bool) (t ui.Table) {
	for _, c := range m.Lost {
		text := fmt.Sprintf("%s %s %s, by %s", phrase.Stamp(c.TimeMs), c.Action, c.Subject, c.Actor)
		t = append(t, []string{"lost", text + adviseOnLost(c, done)})
	}
	for _, e := range m.Effects {
		t = append(t, []string{e.Kind, describeEffect(m, e, done)})
	}
	return t
}

// adviseOnLost has no advice for the changes whose effect the recovery brings back.
func adviseOnLost(c *apipb.LostChange, done bool) string {
	_, cutShort := target.Expand(c.Subject)
	if cutShort == nil && (c.Action == "maintenance.begin" || c.Action == "maintenance.plan") {
		return ""
	}

	if c.Action == "node.set" {
		return "; check it, but do not repeat boot=provision: the node may have been installed since"
	}

	stopsSchedule := c.Action == "schedule.end" || c.Action == "schedule.pause"
	if stopsSchedule && !done {
		return "; unless you repeat it, a machine that had missed it runs the schedule until the hold ends"
	}

	switch kind, _, _ := strings.Cut(c.Action, "."); kind {
	case "job", "token", "request", "schedule", "revoked", "renamed", "roster", "parent", "cleanup", "policy":
		return ""
	}
	return "; repeat it"
}

func isUnconfirmed(e *apipb.RestoreEffect) bool { return e.State == "unconfirmed" }

func describeEffect(m *apipb.RecoverResponse, e *apipb.RestoreEffect, done bool) string {
	if e.State == "unknown" {
		return "unknown on " + truncate.Line(e.Machines, maxNames) + "; any schedules on these machines will stop " +
			"after the hold"
	}
	if isUnconfirmed(e) {
		return "MAY RUN on " + truncate.Line(e.Machines, maxNames) + ", until these machines connect"
	}

	tense := " to be "
	if done {
		tense = " "
	}
	switch e.Kind {
	case "maintenance":
		return truncate.Line(e.Machines, maxNames) + tense + e.State + ": " + e.Detail
	case "cleanup":
		return "cleanup steps (always) did not run on " + truncate.Line(e.Machines, maxNames) + "; an event" + tense +
			"opened for each"
	case "marks":
		if e.State == "restored" {
			return "the top has newer labels, groups, maintenances and policy of this site; these are" + tense + "restored"
		}
		return "the sites have newer labels, groups or maintenances of " + truncate.Line(e.Machines, maxNames) +
			"; these are" + tense + "kept, and only exclude until you set them again"
	case "policy":
		if e.State == "restored" {
			return "it was changed after the backup, and another overlord has that change, which is" + tense + "restored"
		}
		if e.State == "kept" {
			return "it was changed after the backup, and this host still has that change"
		}
		return "it was changed after the backup, so only root has access until you write the current policy to its " +
			"file and run: dominion reload --replace-policy"
	case "rename":
		return e.Machines + " to " + e.Name + tense + e.State
	case "changes":
		return "the list of lost changes is truncated; older changes of these kinds may be missing: " + e.Detail
	case "node", "approval":
		return describeWaitingNodes(m, e, done)
	}

	text := e.Name + tense + "stopped"
	if e.Machines != "" {
		text += " on " + truncate.Line(e.Machines, maxNames)
	}
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	switch e.State {
	case "newer":
		text += "; machines had a newer version than the store"
	case "lost":
		text += "; it existed only on the machines, not in the store"
	}

	switch next := suggestNext(m, e); {
	case next == "":
		return text
	case isOutdated(m, e):
		return text + "; it was stopped or changed since, so check it first: " + next
	case done:
		return text + "; to start it again: " + next
	default:
		return text + "; to start it again after the hold: " + next
	}
}

// describeWaitingNodes describes the held nodes or the suspended approval rules, both of which outlast the hold.
func describeWaitingNodes(m *apipb.RecoverResponse, e *apipb.RestoreEffect, done bool) string {
	const why = ", because nodes may have been installed since the backup; "
	what := cmp.Or(e.Name, truncate.Line(e.Machines, maxNames))
	isKept := slices.Contains(m.Kept, e.Name)

	switch {
	case isKept && done:
		return what + " kept"
	case isKept:
		return what + " to be kept"
	case m.HeldSinceMs != 0 && !done:
		return what + " to be " + e.State + why + "after the hold, " + e.Detail
	}
	return what + " " + e.State + why + e.Detail
}
