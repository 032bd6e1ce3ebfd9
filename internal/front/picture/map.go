// Package picture draws the tree of overlords as SVG, for the console and for dominion map show --svg.
//
// Machines are counted, not drawn. Sub-overlords that have none below them stand in rows, so that a hundred fit on two
// screens. Colours are attributes, which a page's style sheet can override by class.
package picture

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"path"
	"slices"
	"sync"

	"dominion/delegation"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// These are the measures of the picture, in pixels.
const (
	cardWidth  = 208
	cardHeight = 68
	barWidth   = cardWidth - 24
	gap        = 14
	indent     = 32
	margin     = 2
)

// maxCards bounds the picture. The cards that are drawn still count all machines below them.
const maxCards = 150

//go:embed map.svg
var mapText string

var mapTemplate = sync.OnceValue(func() *template.Template { return template.Must(template.New("").Parse(mapText)) })

// Options choose the form of a picture. The zero value is a file for a wide screen.
type Options struct {
	// Narrow puts each overlord into a row of its own.
	Narrow bool
	// Link returns the address of an overlord's card, by its path below the root. With nil there are no links.
	Link func(path string) string
}

// branch is an overlord, with the counts of all machines below it.
type branch struct {
	*delegation.Node
	subs                              []*branch
	cutOff                            bool // An overlord above it is silent.
	all, connected, away, unreachable int
	silent                            int // It counts the silent overlords, this one included.
}

func newBranch(n *delegation.Node, cutOff bool) *branch {
	b := &branch{Node: n, cutOff: cutOff}
	if !cutOff && n.Life == delegation.Silent {
		b.silent, cutOff = 1, true
	}
	for i := range n.Below {
		m := &n.Below[i]
		switch b.all++; {
		case cutOff:
			b.unreachable++
		case m.Life == delegation.Alive:
			b.connected++
		case m.Life == delegation.Silent:
			b.away++
		}
		if m.Overlord || len(m.Below) > 0 {
			s := newBranch(m, cutOff)
			b.all, b.connected, b.away = b.all+s.all, b.connected+s.connected, b.away+s.away
			b.unreachable, b.silent, b.subs = b.unreachable+s.unreachable, b.silent+s.silent, append(b.subs, s)
		}
	}
	slices.SortStableFunc(b.subs, func(x, y *branch) int { return ui.CompareBool(x.silent == 0, y.silent == 0) })
	return b
}

func (b *branch) isSilent() bool { return !b.cutOff && b.Life == delegation.Silent }

// describeTrouble returns a few words on what is wrong below the overlord, or "".
func (b *branch) describeTrouble() string {
	switch {
	case b.isSilent():
		return "✕ no response"
	case b.cutOff:
		return "unknown"
	case b.silent > 0 && b.unreachable > 0:
		return phrase.Number(b.unreachable) + " unknown"
	case b.away > 0:
		return phrase.Number(b.away) + " offline"
	}
	return ""
}

type card struct {
	X, Y                              int
	Name, Count, Trouble, Title, Link string
	Silent                            bool
	Connected, Missing                int // These are widths in the bar.
}

// drawing is the data of map.svg.
type drawing struct {
	Options
	Width, Height int
	Cards         []card
	Lines, Broken string // These are paths. Broken leads to the silent overlords.
	Title, More   string
}

// DrawMap writes the tree below root. cutOff says that an overlord above root is silent.
func DrawMap(w io.Writer, root *delegation.Node, cutOff bool, opt Options) error {
	b, d := newBranch(root, cutOff), &drawing{Options: opt}
	d.Title = "The overlords below " + ui.EscapeLine(root.Name)
	d.Height = d.placeBranch(b, "", margin, margin) + margin
	if d.More != "" {
		d.Height += 2 * gap
	}
	return mapTemplate().Execute(w, d)
}

// placeBranch places an overlord and all below it, and returns where they end.
func (d *drawing) placeBranch(b *branch, at string, x, y int) int {
	d.placeCard(b, at, x, y)
	trunk, top := x+indent/2, y+cardHeight
	columns := max(1, 5-x/(cardWidth/2))
	inRow, rowTop := 0, 0
	y = top
	for _, s := range b.subs {
		if len(d.Cards) == maxCards {
			d.More = "Some overlords are not shown, but the counts include them."
			break
		}
		if d.Narrow || len(s.subs) > 0 {
			d.addLine(nil, "M%d %dV%d", trunk, top, y+gap+cardHeight/2)
			d.addLine(s, "M%d %dh%d", trunk, y+gap+cardHeight/2, indent/2)
			y, inRow = d.placeBranch(s, path.Join(at, s.Name), x+indent, y+gap), 0
			continue
		}
		if inRow%columns == 0 {
			rowTop, y, inRow = y+2*gap, y+2*gap+cardHeight, 0
		}
		left := x + indent + inRow*(cardWidth+gap)
		d.addLine(nil, "M%d %dV%dH%d", trunk, top, rowTop-gap, left+cardWidth/2)
		d.addLine(s, "M%d %dv%d", left+cardWidth/2, rowTop-gap, gap)
		d.placeCard(s, path.Join(at, s.Name), left, rowTop)
		inRow++
	}
	return y
}

// addLine adds a line that leads to an overlord, or to several if that is nil.
func (d *drawing) addLine(to *branch, format string, args ...any) {
	if to != nil && to.isSilent() {
		d.Broken += fmt.Sprintf(format, args...)
	} else {
		d.Lines += fmt.Sprintf(format, args...)
	}
}

func (d *drawing) placeCard(b *branch, at string, x, y int) {
	name := ui.EscapeLine(b.Name)
	c := card{
		X: x, Y: y, Name: ui.Shorten(name, 22), Count: phrase.Count(b.all, "machine"), Trouble: b.describeTrouble(),
		Silent: b.isSilent(),
	}
	c.Title = fmt.Sprintf("%s: %s, %d offline, %d unknown", name, c.Count, b.away, b.unreachable)
	if c.Silent {
		c.Title += "; not responding: " + ui.Shorten(ui.EscapeLine(b.Problem), 200)
	}
	if missing := b.away + b.unreachable; missing > 0 {
		c.Missing = max(4, barWidth*missing/b.all) // One machine of 100,000 stays visible.
	}
	if b.connected > 0 {
		c.Connected = barWidth - c.Missing
	}
	if d.Link != nil {
		c.Link = d.Link(at)
	}
	d.Cards, d.Width = append(d.Cards, c), max(d.Width, x+cardWidth+margin)
}
