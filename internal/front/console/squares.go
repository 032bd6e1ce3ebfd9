package console

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const (
	squarePitch = 14 // It is the distance between two squares, in the units of their picture.
	minColumns  = 24
	largeBlock  = 3000 // A block with more machines takes the whole width of the page.
	// maxLinkedSquares limits the squares of a page that are elements with a name and a link. The others are drawn as
	// dashed lines, a row at a time.
	maxLinkedSquares = 600
)

// squareStates are the states that a square shows, the gravest first.
var squareStates = [...]string{"offline", "unknown", "event", "online"}

// block is a set of machines, drawn as one square for each.
type block struct {
	Group                                     string
	All, Connected, Away, Unreachable, Events int
	Width, Height                             int
	Squares                                   []square
	Runs                                      []squareRun

	names [len(squareStates)][]string
}

type square struct {
	Name, State string
	X, Y        int
}

// squareRun is a path through the middle of squares that have one state.
type squareRun struct{ State, Path string }

// stateOf returns a machine's state in the words of the pages.
func stateOf(m machinelist.Machine) string { return phrase.ForPeople.MachineState(m.State()) }

// machinesWithEvents returns the set of machines that events are about.
func machinesWithEvents(events []document.Event) map[string]bool {
	set := make(map[string]bool)
	for _, e := range events {
		names, _ := target.Unfold(e.Machines) // Without them the event still names its first machine.
		for _, name := range append(names, e.Machine) {
			set[name] = true
		}
	}
	return set
}

func (b *block) add(m *machinelist.Machine, hasEvent bool) {
	state, count := "online", &b.Connected
	switch {
	case m.Unreachable:
		state, count = "unknown", &b.Unreachable
	case !m.Connected:
		state, count = "offline", &b.Away
	case hasEvent || m.Cloned:
		state, count = "event", &b.Events
	}
	at := slices.Index(squareStates[:], state)
	b.All, *count, b.names[at] = b.All+1, *count+1, append(b.names[at], m.Name)
}

// Online counts the machines that are connected, with or without an event.
func (b block) Online() int { return b.Connected + b.Events }

// NotOnline counts the machines that the list of offline machines has.
func (b block) NotOnline() int { return b.Away + b.Unreachable }

// IsLarge reports whether the block takes the whole width.
func (b block) IsLarge() bool { return b.All > largeBlock }

// drawBlocks lays the squares out. The gravest states of all blocks get links first.
func drawBlocks(blocks []block) {
	links, placed, all := maxLinkedSquares, make([]int, len(blocks)), 0
	for _, b := range blocks {
		all += b.All
	}
	for at, state := range squareStates {
		for i := range blocks {
			b := &blocks[i]
			shape := 3.0 // A block is this many times as wide as it is high.
			if b.IsLarge() {
				shape = 8
			}
			columns := max(minColumns, int(math.Sqrt(shape*float64(b.All))))
			b.Width, b.Height = columns*squarePitch, (b.All+columns-1)/columns*squarePitch
			names := b.names[at]
			linked := min(len(names), links)
			if state == "online" && all > maxLinkedSquares {
				linked = 0
			}
			for _, name := range names[:linked] {
				n := placed[i]
				b.Squares = append(b.Squares, square{name, state, n%columns*squarePitch + 1, n/columns*squarePitch + 1})
				placed[i]++
			}
			if rest := len(names) - linked; rest > 0 {
				b.Runs = append(b.Runs, squareRun{state, traceRun(placed[i], rest, columns)})
				placed[i] += rest
			}
			links -= linked
		}
	}
}

// traceRun returns the path through n squares, from the one with the number first.
func traceRun(first, n, columns int) string {
	var path strings.Builder
	for n > 0 {
		column := first % columns
		inRow := min(n, columns-column)
		fmt.Fprintf(&path, "M%d %dh%d", column*squarePitch+1, first/columns*squarePitch+6, inRow*squarePitch-1)
		first, n = first+inRow, n-inRow
	}
	return path.String()
}
