package ui

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/text/phrase"
)

// Progress shows a job's progress on one line of a terminal. Without a terminal it does nothing. It is
// safe for concurrent use.
type Progress struct {
	w     io.Writer // nil: no terminal
	width func() int

	More func() string // extra text after the counts; may be nil

	mu     sync.Mutex // guards the fields below, and writes to w
	shown  bool
	last   time.Time
	line   string // as last drawn
	above  int    // lines that are shown above it
	suffix string // See SetSuffix.
}

// NewProgress returns a line on the terminal w, which has width() columns. w may be nil.
func NewProgress(w io.Writer, width func() int) *Progress { return &Progress{w: w, width: width} }

// IsVisible reports whether the line has a terminal.
func (p *Progress) IsVisible() bool { return p.w != nil }

// Show replaces the line with the counts of a job.
func (p *Progress) Show(c call.Counts, waiting string) {
	p.draw(func() string {
		width := p.width() - 1
		line := progressLine(c, waiting, width)
		if p.More != nil {
			line = progressLine(c, "", width) + p.More()
		}
		room := max(width-len(p.suffix), width/4)
		return Shorten(Shorten(line, room)+p.suffix, width)
	})
}

// SetSuffix sets an escaped text that Show appends from now on. The rest of the line is shortened to make room for it.
func (p *Progress) SetSuffix(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suffix = text
}

// ShowText shows a line that is not about a job.
func (p *Progress) ShowText(line string) {
	p.draw(func() string { return Shorten(line, p.width()-1) })
}

// draw replaces the line, at most ten times a second.
func (p *Progress) draw(line func() string) {
	if p.w == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Sub(p.last) < 100*time.Millisecond {
		return
	}
	p.last, p.shown, p.line = now, true, line()
	fmt.Fprintf(p.w, "\r\x1b[K%s", p.line)
}

// ShowAbove replaces the lines above the progress line. They must be escaped.
func (p *Progress) ShowAbove(lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(lines) == 0 && p.above == 0 {
		return
	}
	var b strings.Builder
	b.WriteString(p.erase())
	for _, line := range lines {
		b.WriteString(Shorten(line, p.width()-1) + "\n")
	}
	p.shown, p.above = true, len(lines)
	fmt.Fprint(p.w, b.String(), p.line)
}

// erase returns the sequence that removes all lines.
func (p *Progress) erase() string { return "\r\x1b[K" + strings.Repeat("\x1b[A\x1b[K", p.above) }

// Clear erases the line. Call it before writing anything else.
func (p *Progress) Clear() {
	if p.w == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shown {
		fmt.Fprint(p.w, p.erase())
		p.shown, p.above = false, 0
		p.last = time.Time{}
	}
}

// progressLine returns "12/40: 11 ok, 1 failed, 28 pending: web[13-40]" in at most width characters.
func progressLine(c call.Counts, waiting string, width int) string {
	var b strings.Builder
	if c.Targeted > 0 { // a ping learns the number only at its end
		fmt.Fprintf(&b, "%d/%d: ", c.Done(), c.Targeted)
	}
	fmt.Fprintf(&b, "%d ok", c.Answered)
	for _, k := range []struct {
		n    int
		word string
	}{{c.Failed, "failed"}, {c.Unreachable, "unreachable"}, {c.Skipped, "skipped"}, {c.Targeted - c.Done(), "awaited"}} {
		if k.n > 0 {
			fmt.Fprintf(&b, ", %d %s", k.n, phrase.ForPeople.State(k.word))
		}
	}
	if waiting != "" {
		b.WriteString(": " + EscapeLine(waiting))
	}
	return Shorten(b.String(), width)
}
