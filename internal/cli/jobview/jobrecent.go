package jobview

import (
	"fmt"
	"slices"
	"strings"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// WantRecent sets the view of an existing job up for the output of commands that still run. It reports whether
// the view shows any.
func (v *View) WantRecent(now bool) bool {
	text := v.App.Output == cli.OutText
	switch {
	case v.method == client.MethodSteps && !now:
		return text && !v.App.Quiet
	case !strings.HasPrefix(v.method, "command.") && v.method != client.MethodSteps, text && v.App.Quiet:
	case now:
		v.recent = make(map[string]*document.Recent)
	case text: // Standard output has the results, as it has for a closed job.
		v.Aside = NewLiveWriter(v.App.Stderr, v.App.Stderr, false)
	}
	return v.recent != nil || v.Aside != nil
}

// takeRecent shows a piece of recent output, or keeps it for the end of the view.
func (v *View) takeRecent(e *client.Recent) error {
	v.Bar.Clear()
	switch {
	case v.Aside != nil:
		return v.Aside.writeAt(e.Machine, e.Stream, e.Offset, e.Data)
	case v.Live != nil:
		if err := v.Live.writeAt(e.Machine, e.Stream, e.Offset, e.Data); err != nil {
			return err
		}
		return v.App.Flush()
	case v.recent != nil:
		if v.recent[e.Machine] == nil {
			v.recent[e.Machine] = new(document.Recent)
		}
		v.recent[e.Machine].Set(e)
	}
	return nil
}

// renderRecent returns the output as text, in the layout of a result.
func renderRecent(d *document.Recent, machine string, p ui.Painter, w phrase.Wording) string {
	var b strings.Builder
	b.WriteString(p.Paint(ui.Bold, machine+":") + " " + w.State("awaited") + ": its output so far\n")
	add := func(prefix, text string, offset uint64) {
		if offset > 0 {
			fmt.Fprintf(&b, "    %s(%d earlier bytes are not shown)\n", prefix, offset)
		}
		if text != "" {
			for _, line := range ui.TextLines(text) {
				b.WriteString(strings.TrimRight("    "+prefix+line, " ") + "\n")
			}
		}
	}
	add("", d.Stdout+string(d.StdoutBase64), d.StdoutOffset)
	add("stderr: ", d.Stderr+string(d.StderrBase64), d.StderrOffset)
	return b.String()
}

// completeOutput shows the last lines of commands that have ended, where live output cannot bring them any more.
func (v *View) completeOutput(job *client.Job, g *client.Group) error {
	switch {
	case v.Live != nil:
		if v.Live.expect(g); v.outputLost {
			v.Bar.Clear()
			return v.Live.catchUp()
		}
	case v.Watching && v.Aside != nil && job.Counts().Done() < job.Targeted(): // The results may be hours away.
		followed := slices.DeleteFunc(slices.Clone(g.Names), func(machine string) bool {
			return v.Aside.shown[liveKey{machine, "stdout"}]+v.Aside.shown[liveKey{machine, "stderr"}] == 0
		})
		v.Bar.Clear()
		v.Aside.expect(&client.Group{Names: followed, Output: g.Output})
		return v.Aside.catchUp()
	}
	return nil
}
