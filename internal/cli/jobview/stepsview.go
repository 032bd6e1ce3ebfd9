package jobview

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/work/steps"
)

// stepProgress knows at which step each machine is.
type stepProgress struct {
	at    map[string]stepPlace
	moved map[string]stepPlace // These machines have begun a step since the last note.
}

type stepPlace struct {
	index   int
	heading string
}

// trackSteps reports whether an event only told of a list's progress.
func (v *View) trackSteps(e client.Event) bool {
	if v.method != client.MethodSteps || v.recent != nil {
		return false
	}
	p := &v.steps
	if p.at == nil {
		p.at, p.moved = make(map[string]stepPlace), make(map[string]stepPlace)
	}
	switch e := e.(type) {
	case *client.NoRecent: // A machine that reboots stays at its step.
		return true
	case *client.Recent:
		index, count, line := steps.LastHeading(e.Data)
		if now := (stepPlace{index, steps.Heading(index, count, line)}); count > 0 && now != p.at[e.Machine] {
			p.at[e.Machine], p.moved[e.Machine] = now, now
		}
		return true
	case *client.Group:
		for _, name := range e.Names {
			delete(p.at, name)
			delete(p.moved, name)
		}
	case *client.Progress:
		v.showStepProgress()
	}
	return false
}

func (v *View) showStepProgress() {
	switch {
	case v.App.Output != cli.OutText, v.App.Quiet, v.question != nil:
	case v.Bar.IsVisible():
		lines := describePlaces(v.steps.at)
		v.Bar.ShowAbove(lines[:min(len(lines), maxMeters)])
	default:
		for _, line := range describePlaces(v.steps.moved) {
			v.App.Note("%s: %s", v.Name, line)
		}
	}
	clear(v.steps.moved)
}

func describePlaces(at map[string]stepPlace) (lines []string) {
	machines := make(map[stepPlace][]string)
	for name, place := range at {
		machines[place] = append(machines[place], name)
	}
	for _, place := range slices.SortedFunc(maps.Keys(machines), func(a, b stepPlace) int {
		return cmp.Or(a.index-b.index, cmp.Compare(a.heading, b.heading))
	}) {
		lines = append(lines, cli.ShortTarget(phrase.ReadableNames(machines[place]))+" at "+ui.EscapeLine(place.heading))
	}
	return lines
}

// foldSteps shows results step by step, so that one step that differs does not split the others.
func (v *View) foldSteps(groups []*client.Group) error {
	var headings []string
	var folders [steps.MaxSteps]client.Folder
	var others []*client.Group
	for _, g := range groups {
		outcomes := steps.ParseResult(g.Output).Steps
		if len(outcomes) == 0 {
			others = append(others, g)
		}
		for i, o := range outcomes {
			if i == len(headings) {
				headings = append(headings, steps.Heading(i, len(outcomes), o.Line))
			}
			text := strings.Join(ui.StepLines(o), "\n")
			one := &client.Group{Names: g.Names, Status: call.Answered, Output: []byte(text + "\n")}
			if o.Reason != "" && o.Status != steps.NoDryRun {
				one.Status, one.Code, one.Detail = call.DidFail, call.Failed, o.Reason
			}
			if o.Status == steps.Unknown {
				one.Code = call.Unknown
			}
			if v.App.Quiet && one.Status == call.Answered && !o.CleanupMissing {
				continue
			}
			answer, _ := json.Marshal(o) // Decoded JSON always encodes.
			for _, part := range one.SplitUnproven(answer) {
				folders[i].Add(part)
			}
		}
	}
	each := &View{App: v.App, Flags: v.Flags, Body: splitLines}
	for i, heading := range headings {
		if len(folders[i].Groups()) == 0 {
			continue
		}
		line := v.App.Painter().Paint(ui.Bold, "== "+ui.EscapeLine(heading)) + "\n"
		if err := cmp.Or(v.App.Write([]byte(line)), each.folded(folders[i].Groups())); err != nil {
			return err
		}
	}
	each.Body = v.Body
	return each.folded(others)
}

// splitLines returns the lines of a text that is escaped already.
func splitLines(text []byte) (lines []string) {
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.TrimSuffix(line, "\n"))
	}
	if len(lines) == 1 && lines[0] == "" {
		return nil
	}
	return lines
}
