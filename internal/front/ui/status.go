package ui

import (
	"fmt"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const maxOverlordRows = 50

// StatusProblems returns a row for each problem: a word in capitals, and the text.
func StatusProblems(d document.Status) (t Table) {
	minions := "dominion machines"
	if d.Tree != nil {
		minions += " --delegate"
	}
	if d.AwayNames != "" {
		more := ""
		if d.Away > document.MaxAwayNames {
			more = fmt.Sprintf(" and %d more", d.Away-document.MaxAwayNames)
		}
		t = append(t, []string{"AWAY", target.Readable(d.AwayNames) + more + "; since when: " + minions + " --offline"})
	}
	t = append(t, problemRows(d.Tree)...)
	if d.Cloned != "" {
		t = append(t, []string{"CLONED", target.Readable(d.Cloned) +
			": two machines use one certificate; see: " + minions + " --state cloned"})
	}
	for _, e := range d.Ending {
		t = append(t, []string{"ENDING", e.Text})
	}
	if d.AuditProblem != "" {
		t = append(t, []string{"AUDIT", d.AuditProblem})
	}
	if d.StoreProblem != "" {
		t = append(t, []string{"STORE", d.StoreProblem})
	}
	if d.Refusing > 0 {
		t = append(t, []string{"REFUSING", strings.TrimSuffix(d.Refusals.String(), "dominion machines") + minions})
	}
	for _, w := range d.Policy {
		t = append(t, []string{"POLICY", w})
	}
	if d.StoreWarning != "" {
		t = append(t, []string{"WARNING", d.StoreWarning})
	}
	return append(t, NoticeRows(d, true)...)
}

// NoticeRows returns the rows of the notices that are problems, with their subjects in capitals, or of all others.
func NoticeRows(d document.Status, problems bool) (t Table) {
	for _, n := range d.Notices {
		switch is := (&apipb.Notice{Level: n.Level}).IsProblem(); {
		case is && problems:
			t = append(t, []string{strings.ToUpper(n.Subject), n.Text})
		case !is && !problems:
			t = append(t, []string{n.Subject, n.Text})
		}
	}
	return t
}

// OverlordRows returns a row for each sub-overlord that answered. d may be nil.
func OverlordRows(d *document.Tree, w phrase.Wording) (t Table) {
	if d == nil {
		return nil
	}
	for _, o := range d.Overlords {
		if o.Problem != "" {
			continue
		}
		text := fmt.Sprintf("%s: %d %s of %d", o.Path, o.Connected, w.State("connected"), o.Minions)
		if o.Brief {
			text += "; their versions and refusals are unknown"
		}
		t = append(t, []string{"via", text})
	}
	return limitOverlordRows(t)
}

// problemRows returns a row for each sub-overlord that did not answer. d may be nil.
func problemRows(d *document.Tree) (t Table) {
	if d == nil {
		return nil
	}
	for _, o := range d.Overlords {
		if o.Problem == "" {
			continue
		}
		what := phrase.Plural(int(o.Minions), "machine") + " via " + o.Path
		if o.Minions == 0 {
			what = "any machines via " + o.Path + " (the map lists none)"
		}
		t = append(t, []string{"UNREACHABLE", what + ": " + o.Problem})
	}
	return limitOverlordRows(t)
}

func limitOverlordRows(t Table) Table {
	if more := len(t) - maxOverlordRows; more > 0 {
		return append(t[:maxOverlordRows], []string{t[0][0], fmt.Sprintf("%d more; see them all with -o json", more)})
	}
	return t
}
