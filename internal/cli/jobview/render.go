package jobview

import (
	"fmt"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// groupIndent begins each further line of a group, so that no text of a machine can pass for another machine's.
const groupIndent = "    "

// RenderGroup shows machines with equal results:
//
//	web[01-40] (40): ok: true
//	web41: failed: exit 3
//	    stderr: no such file
//
// The text is escaped and ends with a line end.
func RenderGroup(g *client.Group, body func([]byte) []string, p ui.Painter, w phrase.Wording) string {
	var b strings.Builder
	head := target.Fold(g.Names)
	if len(g.Names) > 1 {
		head += fmt.Sprintf(" (%d)", len(g.Names))
	}
	b.WriteString(p.Paint(ui.Bold, head+":"))
	lines := ui.PaintDiff(body(g.Output), p)
	switch {
	case g.Status != call.Answered:
		status, text := w.Result(g.Status, g.Code, g.Detail)
		if status != "offline" { // That reason begins with its status.
			text = status + ": " + text
		}
		reason := ui.TextLines(text)
		b.WriteString(" " + p.Paint(ui.Red, reason[0]))
		lines = append(reason[1:], lines...)
	case g.Cut > 0:
		b.WriteString(" done, but the answer was not kept")
	case len(lines) == 1 && !isPlaceholder(lines[0]):
		b.WriteString(" " + lines[0])
		lines = nil
	case len(lines) == 0:
		b.WriteString(" done")
	}
	b.WriteByte('\n')
	for _, l := range lines {
		if l != "" {
			b.WriteString(groupIndent + l)
		}
		b.WriteByte('\n')
	}
	if g.Cut > 0 && len(g.Output) > 0 {
		fmt.Fprintf(&b, "    (%d more bytes were not kept)\n", g.Cut)
	}
	return b.String()
}

// groupWidth returns the room for the lines of a group on a terminal, or 0.
func groupWidth(a *cli.App) int { return max(a.Columns()-len(groupIndent), 0) }

// FitTables returns body, except that on a terminal it fits the tables inside an answer.
func FitTables(a *cli.App, body func([]byte) []string) func([]byte) []string {
	return func(output []byte) []string {
		if width := groupWidth(a); width > 0 {
			if lines, ok := ui.FitTables(output, width); ok {
				return lines
			}
		}
		return body(output)
	}
}
