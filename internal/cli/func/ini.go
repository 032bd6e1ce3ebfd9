package funccmd

import (
	"fmt"
	"strings"
)

// iniOption is one option of a file that Python's ConfigParser (2.x) reads, as Func and
// certmaster have them.
type iniOption struct {
	Section string
	Key     string // lower case
	Value   string // lines that continue it joined by line ends
	Line    int    // where it begins
}

// iniProblem is a line that says nothing.
type iniProblem struct {
	Line int
	Why  string
}

// readINI reads sections in brackets with lines KEY = VALUE or KEY: VALUE. Lines that begin
// with # or ; are comments, as is what follows a ; behind a blank; a line that begins with a
// blank continues the value before it. Whatever the text, it reads on.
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
				bad("it continues nothing")
				continue
			}
			options[len(options)-1].Value += "\n" + words
		case line[0] == '[':
			name, _, ok := strings.Cut(line[1:], "]")
			open = false
			if section = name; !ok || name == "" {
				section = ""
				bad("it is no section; write [NAME]")
			}
		default:
			at := strings.IndexAny(line, "=:")
			key := strings.ToLower(strings.TrimSpace(line[:max(at, 0)]))
			if open = key != "" && section != ""; !open {
				bad("it is no KEY = VALUE in a section")
				continue
			}
			options = append(options, iniOption{section, key, strings.TrimSpace(uncommented(line[at+1:])), n})
		}
	}
	return options, problems
}

// uncommented cuts a comment off: a ; with a blank before it.
func uncommented(value string) string {
	if at := strings.IndexByte(value, ';'); at > 0 && (value[at-1] == ' ' || value[at-1] == '\t') {
		return value[:at]
	}
	return value
}

// String returns where it is and what is wrong.
func (p iniProblem) String() string { return fmt.Sprintf("line %d: %s", p.Line, p.Why) }
