package funccmd

import (
	"fmt"
	"strings"
)

// iniOption is one option in a file for Python 2's ConfigParser, which Func and certmaster use.
type iniOption struct {
	Section string
	Key     string // lower case
	Value   string // continuation lines are joined by line ends
	Line    int    // its first line
}

// iniProblem is a malformed line.
type iniProblem struct {
	Line int
	Why  string
}

// readINI parses [sections] with lines KEY = VALUE or KEY: VALUE. A line that begins with # or ; is a
// comment, and so is the rest of a line from a ; after a blank. A line that begins with a blank continues
// the previous value. Malformed lines are reported and skipped.
func readINI(text []byte) (options []iniOption, problems []iniProblem) {
	section, n := "", 0
	open := false // the last option may be continued
	bad := func(why string) { problems = append(problems, iniProblem{n, why}) }
	for line := range strings.Lines(string(text)) {
		n++
		line = strings.TrimRight(line, "\r\n")
		words := strings.TrimSpace(line)
		switch {
		case words == "" || line[0] == '#' || line[0] == ';':
		case line[0] == ' ' || line[0] == '\t':
			if !open {
				bad("indented line with no preceding option to continue")
				continue
			}
			options[len(options)-1].Value += "\n" + words
		case line[0] == '[':
			name, _, ok := strings.Cut(line[1:], "]")
			open = false
			if section = name; !ok || name == "" {
				section = ""
				bad("invalid section header; expected [NAME]")
			}
		default:
			at := strings.IndexAny(line, "=:")
			key := strings.ToLower(strings.TrimSpace(line[:max(at, 0)]))
			if open = key != "" && section != ""; !open {
				bad("expected KEY = VALUE inside a section")
				continue
			}
			options = append(options, iniOption{section, key, strings.TrimSpace(uncommented(line[at+1:])), n})
		}
	}
	return options, problems
}

// uncommented cuts off a comment, which begins at a ; after a blank.
func uncommented(value string) string {
	if at := strings.IndexByte(value, ';'); at > 0 && (value[at-1] == ' ' || value[at-1] == '\t') {
		return value[:at]
	}
	return value
}

func (p iniProblem) String() string { return fmt.Sprintf("line %d: %s", p.Line, p.Why) }

// maxOldFile limits the size of an old overlord's files, in bytes.
const maxOldFile = 8 << 20
