package jobview

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/target"
)

// notes has what machines say about their calls, beside the output.
type notes struct {
	told     map[string]string // told has the last wait of each machine that was shown.
	warnings client.Folder
}

// tellWaits prints each wait of a machine once.
func (v *View) tellWaits(waits map[string]string) {
	if v.notes.told == nil {
		v.notes.told = make(map[string]string)
	}
	for _, text := range slices.Sorted(maps.Keys(waits)) {
		names, _ := target.Unfold(waits[text]) // The client has validated them.
		names = slices.DeleteFunc(names, func(name string) bool { return v.notes.told[name] == text })
		for _, name := range names {
			v.notes.told[name] = text
		}
		if len(names) > 0 && !v.App.Quiet {
			v.Tell("%s: waits for %s", phrase.ReadableNames(names), text)
		}
	}
}

// describeOffline returns the end of the progress line, with the latest of the times. It is no message of its own,
// because machines also go offline in every reboot.
func describeOffline(list []document.Offline) string {
	if len(list) == 0 {
		return ""
	}

	var machines []string
	for _, offline := range list {
		names, _ := target.Unfold(offline.Machines) // The client has validated them.
		machines = append(machines, names...)
	}
	until := list[len(list)-1].Until.Local()
	layout := time.TimeOnly
	if time.Until(until) > 12*time.Hour {
		layout = time.DateTime
	}
	return "; " + ui.Shorten(phrase.ReadableNames(machines), 20) + " offline, pending until " + until.Format(layout)
}

// keepWarning folds equal warnings, even if the outputs differ.
func (v *View) keepWarning(g *client.Group) {
	var unseen []byte // unseen is an output that no person may read.
	if v.App.Quiet || v.App.Output == cli.OutJSONL {
		unseen = g.Output
	}
	for _, text := range document.ListWarnings(g.Code, g.Detail, unseen) {
		v.notes.warnings.Add(&client.Group{Names: g.Names, Detail: text})
	}

	var guard callargs.GuardOut
	if v.App.Quiet && json.Unmarshal(unseen, &guard) == nil && len(guard.Stopped) > 0 {
		text := "not running, and left stopped: " + strings.Join(guard.Stopped, ", ")
		v.notes.warnings.Add(&client.Group{Names: g.Names, Detail: text})
	}
}

func (v *View) tellWarnings() {
	for _, g := range v.notes.warnings.Groups() {
		v.Tell("warning: %s: %s", phrase.ReadableNames(g.Names), g.Detail)
	}
}
