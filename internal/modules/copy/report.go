package copy

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
)

// Limits of the report, in bytes.
const (
	maxChanges  = 16 << 10 // of PutOut.Changes
	maxText     = 4 << 20  // of a file that gets a diff
	maxCompared = 32 << 20 // of all files that one call pulls for diffs
)

// change describes what happens to one entry.
type change struct {
	entry   *blob.Entry
	old     fs.FileInfo // nil: the entry is new
	to      access
	content bool // a file gets new content, or a link a new target

	isRewritten bool // isRewritten reports whether a new file takes the place, even with the same content.

	diff    string
	diffCut uint64
	noDiff  string // why changed content has no diff

	verified []byte // verified is the file's new content, or nil if that is not in memory.
}

// settled reports whether the existing file has the wanted mode, owner and time.
func (c change) settled() bool {
	hasRightTime := c.entry.Mtime == noTime || c.old.ModTime().UnixNano() == c.entry.Mtime
	return c.to == accessOf(c.old) && hasRightTime
}

// opensPrivateDirectory reports whether all users can enter a directory that was closed to them: on this machine or,
// if it is new, in the source.
func (c change) opensPrivateDirectory() bool {
	before := c.entry.Mode
	if c.old != nil {
		before = accessOf(c.old).mode
	}
	return c.entry.Type == blob.Dir && before&othersEnter == 0 && c.to.mode&othersEnter != 0
}

// describeWarnings returns "" for an ordinary copy.
func (p *putter) describeWarnings() string {
	var warnings []string
	if len(p.opened) > 0 {
		which := "the private directory " + p.opened[0]
		if len(p.opened) > 1 {
			which += fmt.Sprintf(" and %d more", len(p.opened)-1)
		}
		warnings = append(warnings, fmt.Sprintf("mode %s makes %s accessible to all users; if you did not intend "+
			"that, use a mode such as 0640, and fix the existing permissions with chmod o-rx", p.in.Mode, which))
	}
	if p.lackOfRoom != "" {
		warnings = append(warnings, p.lackOfRoom)
	}
	return strings.Join(warnings, ". ")
}

func (p *putter) reports() bool { return p.in.DryRun || p.in.Diff }

// pathOf returns the printable path of an entry on this machine.
func (p *putter) pathOf(e *blob.Entry) string { return printable(path.Join(p.top, e.Path)) }

// record adds a change to the answer after it has succeeded. A new time alone does not set
// Changed: a fresh checkout of the same files must not restart services.
func (p *putter) record(c change) {
	p.plan(c)
	p.out.Written++
	if c.old != nil && !c.content && c.to == accessOf(c.old) {
		return
	}
	p.out.Changed = true
	if p.in.Mode == ModeOfSource && c.opensPrivateDirectory() {
		p.opened = append(p.opened, p.pathOf(c.entry))
	}
	if !p.reports() {
		return
	}
	p.out.Diff += c.diff
	p.out.DiffCut += c.diffCut
	if p.listed >= maxChanges {
		p.out.MoreChanges++
		return
	}
	line := p.pathOf(c.entry) + ": " + strings.Join(p.describe(c), ", ")
	p.out.Changes, p.listed = append(p.out.Changes, line), p.listed+len(line)
}

func (p *putter) describe(c change) (words []string) {
	if c.entry.Type == blob.Link {
		return []string{"link to " + printable(c.entry.Target)}
	}
	if c.old == nil {
		words = append(words, "new", fmt.Sprintf("mode %04o", c.to.mode))
		if c.to.uid >= 0 || c.to.gid >= 0 {
			words = append(words, "owner "+p.ownerText(c.to))
		}
	} else {
		from := accessOf(c.old)
		if c.content {
			words = append(words, "content")
		}
		if from.mode != c.to.mode {
			words = append(words, fmt.Sprintf("mode %04o -> %04o", from.mode, c.to.mode))
		} else if from.mode != c.entry.Mode {
			words = append(words, fmt.Sprintf("mode stays %04o", from.mode))
		}
		if !from.sameOwner(c.to) {
			words = append(words, "owner "+p.ownerText(from)+" -> "+p.ownerText(c.to))
		}
	}
	if c.noDiff != "" {
		words = append(words, "no diff ("+c.noDiff+")")
	}
	return words
}

// noteClosedPlace marks the result if a file lies where some user cannot read it, so that the overlord forgets it.
func (p *putter) noteClosedPlace(e *blob.Entry, old fs.FileInfo) {
	if !p.hasClosedFile && p.isClosed(change{entry: e, old: old, to: p.wanted(e, old, true)}) {
		p.hasClosedFile = true
		closedfile.Note(p.ctx, closedfile.Written)
	}
}

// isClosed reports whether some user cannot read a file: in its source, before the change or after it.
func (p *putter) isClosed(c change) bool {
	wasClosed := c.old != nil && closedfile.HasClosedMode(c.old.Mode())
	hasClosedMode := closedfile.HasClosedMode(fs.FileMode(c.entry.Mode & c.to.mode))
	return wasClosed || hasClosedMode || p.isInClosedDirectory()
}

// isInClosedDirectory judges the directories that the walk is in, and those above them.
func (p *putter) isInClosedDirectory() bool {
	return p.isBelowClosed || slices.ContainsFunc(p.stack, func(l *level) bool {
		return l.isClosed || closedfile.HasClosedMode(fs.FileMode(l.entry.Mode)|fs.ModeDir)
	})
}

// compare adds the diff to the change of a file, if the order asks for it. It uses at only
// if the file exists.
func (p *putter) compare(at *place.Place, c *change) (err error) {
	e := c.entry
	if !p.reports() || !c.content {
		return nil
	}
	if textdiff.IsPrivate(p.ctx) {
		c.noDiff = "a private order"
		return nil
	}
	isClosed := p.isClosed(*c)
	if isClosed && !p.in.Diff {
		c.noDiff = "not every user can read it; add --diff, or in a step diff: true"
		return nil
	}
	if isClosed {
		closedfile.Note(p.ctx, closedfile.Shown)
	}
	if len(p.out.Diff) >= textdiff.Max || p.compared >= maxCompared {
		c.noDiff = "too many changes"
		return nil
	}
	var old []byte
	if c.old != nil && e.Size <= maxText {
		if old, err = p.head(at); err != nil {
			return err
		}
	}
	if e.Size > maxText || len(old) > maxText {
		c.noDiff = "more than 4 MiB"
		return nil
	}
	c.verified, err = p.source.ReadAll(p.ctx, *e.Digest, e.Size)
	if err != nil {
		return describeFailure("compare", p.pathOf(e), err)
	}
	p.compared += e.Size
	c.diff, c.diffCut = textdiff.Unified(p.pathOf(e), old, c.verified)
	if c.diff == "" && (len(old) > 0 || e.Size > 0) {
		c.noDiff = "not UTF-8 text"
	}
	return nil
}

// head reads at most maxText+1 bytes.
func (p *putter) head(at *place.Place) ([]byte, error) {
	f, _, err := at.File(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := place.Reading(p.ctx, f)
	defer r.Stop()
	return io.ReadAll(io.LimitReader(r, maxText+1))
}
