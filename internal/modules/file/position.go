package file

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
)

// Position is the input of methods that edit lines. It limits them to a part of the file.
type Position struct {
	After  string `json:"after,omitempty" doc:"regular expression (RE2): edit only below the first line that matches it, which must exist. Without before, new lines come right after that line, and if that begins a section, as [name] or Match does, the edit stays in it" max:"1024"`
	Before string `json:"before,omitempty" doc:"regular expression (RE2): edit only above the first line that matches it, and add new lines there; without such a line, at the end. For sshd's files the default is the first Match" max:"1024"`
}

// A part is the lines of a file that an edit may touch, with the text around them.
type part struct {
	head, body, tail []byte
	// addsAtStart reports whether new lines come before the body.
	addsAtStart bool
	// sshdFile is the file's path if the body has the global settings of sshd.
	sshdFile string
}

// findPart splits the text of a file for an edit that writes content.
func (p Position) findPart(path string, text, content []byte) (part, error) {
	var found part
	found.head, found.body = cutMark(text)
	if p == (Position{}) && isSSHDFile(path) && !beginsWithMatch(content) {
		p.Before = matchLine
		found.sshdFile = path
	}

	after, afterErr := regexp.Compile(p.After)
	before, beforeErr := regexp.Compile(p.Before)
	if err := cmp.Or(afterErr, beforeErr); err != nil {
		return part{}, call.Errorf(call.Invalid, "before or after: %v", err)
	}

	if p.After != "" {
		start, end := findLine(found.body, after)
		if start == len(found.body) {
			return part{}, call.Errorf(call.Failed, "no line of %s matches after; correct it", path)
		}
		if p.Before == "" {
			found.addsAtStart = true
			before = findSectionKind(found.body[start:end])
		}
		found.head = slices.Concat(found.head, found.body[:end])
		found.body = found.body[end:]
	}
	if p != (Position{}) && before != nil {
		start, _ := findLine(found.body, before)
		start = leaveOpenBlock(found.body, start)
		found.tail = found.body[start:]
		found.body = found.body[:start]
	}
	return found, nil
}

var iniHeading = lazyregexp.New(`^\s*\[.+\]\s*(?:[#;].*)?$`)

// findSectionKind returns the pattern of the lines that begin a section, if line is one. Otherwise it returns nil.
func findSectionKind(line []byte) *regexp.Regexp {
	for _, heading := range []*regexp.Regexp{iniHeading(), matchPattern()} {
		if heading.Match(bytes.TrimSpace(line)) {
			return heading
		}
	}
	return nil
}

// findLine returns the offsets of the first line that matches. Without one, both are the end of the text.
func findLine(text []byte, pattern *regexp.Regexp) (start, end int) {
	for line := range bytes.Lines(text) {
		if pattern.Match(bytes.TrimRight(line, "\r\n")) {
			return start, start + len(line)
		}
		start += len(line)
	}
	return start, start
}

// leaveOpenBlock moves the offset of a line to the start of the block of file.block that has it. The block's next
// update would remove a line that was added inside.
func leaveOpenBlock(text []byte, offset int) int {
	above := slices.Concat([]byte("\n"), text[:offset])
	begin := bytes.LastIndex(above, []byte("\n# BEGIN "))
	isOpen := begin > bytes.LastIndex(above, []byte("\n# END "))
	if isOpen && bytes.Contains(text[offset:], []byte("\n# END ")) {
		return begin
	}
	return offset
}

// withLines returns the part with some lines, which it adds unless the body has them.
func (p part) withLines(lines []byte) part {
	if _, lines = cutMark(lines); hasLines(p.body, lines) {
		return p
	}
	return p.insert(lines)
}

// insert adds lines with the file's line ends.
func (p part) insert(lines []byte) part {
	end := lineEnd(p.head, p.body, p.tail, lines)
	if _, rest := cutMark(p.head); len(rest) > 0 {
		p.head = ended(p.head, end)
	}
	if p.addsAtStart {
		p.body = slices.Concat(withEnds(lines, end), p.body)
	} else {
		p.body = slices.Concat(ended(p.body, end), withEnds(lines, end))
	}
	return p
}

func (p part) join() []byte { return slices.Concat(p.head, p.body, p.tail) }
