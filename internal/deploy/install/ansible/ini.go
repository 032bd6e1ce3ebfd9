package ansible

import (
	"errors"
	"fmt"
	"strings"

	"dominion/internal/text/lazyregexp"
)

var (
	sectionLine = lazyregexp.New(`^\[([^:\]\s]+)(?::(\w+))?\]\s*(?:#.*)?$`)
	childLine   = lazyregexp.New(`^([^:\]\s]+)\s*(?:#.*)?$`)
	// The Python literals that Ansible evaluates in a value: a quoted text, a number or None.
	literal = lazyregexp.New(`^(?:'((?:[^'\\]|\\.)*)'|"((?:[^"\\]|\\.)*)"|([0-9]+)|None)\s*(?:#.*)?$`)
)

// iniReader is the state between the lines of an INI file.
type iniReader struct {
	*builder
	in       *group
	kind     string // of the section: hosts, children or vars
	declared map[string]bool
	used     []mention // groups that need a section of hosts or children somewhere
}

type mention struct {
	group string
	line  int
}

func (b *builder) readINI(text string) error {
	r := &iniReader{builder: b, in: b.group(Ungrouped), kind: "hosts", declared: map[string]bool{}}
	for name := range b.groups { // These are All, Ungrouped, and the groups of a folder's earlier files.
		r.declared[name] = true
	}
	if err := b.spend(len(b.groups)); err != nil {
		return err
	}
	n := 0
	for line := range strings.Lines(text) {
		n++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if err := r.line(n, line); err != nil {
			return atLine(n, err)
		}
	}
	for _, m := range r.used {
		if !r.declared[m.group] {
			return atLine(m.line, fmt.Errorf("missing section [%.80s] or [%.80[1]s:children]", m.group))
		}
	}
	return nil
}

// line reads one line. Its errors quote no value, because a value may be a password.
func (r *iniReader) line(n int, line string) error {
	if m := sectionLine().FindStringSubmatch(line); m != nil {
		return r.section(n, m[1], m[2])
	}
	switch {
	case line[0] == '[' && line[len(line)-1] == ']':
		return errors.New("expected [NAME], [NAME:children] or [NAME:vars], without spaces")
	case r.kind == "hosts":
		return r.hostLine(line)
	case r.kind == "children":
		m := childLine().FindStringSubmatch(line)
		if m == nil {
			return fmt.Errorf("expected one group name per line in [%s:children]", r.in.name)
		}
		child := r.group(m[1])
		child.parents = append(child.parents, r.in)
		r.used = append(r.used, mention{m[1], n})
		return checkWord(m[1])
	}
	key, value, ok := strings.Cut(line, "=")
	if !ok {
		return fmt.Errorf("expected one KEY=VALUE per line in [%s:vars]", r.in.name)
	}
	return setVar(r.in.vars, strings.TrimSpace(key), strings.TrimSpace(value))
}

func (r *iniReader) section(n int, name, kind string) error {
	r.in, r.kind = r.group(name), kind
	switch kind {
	case "", "hosts":
		r.kind, r.declared[name] = "hosts", true
	case "children":
		r.declared[name] = true
	case "vars":
		r.used = append(r.used, mention{name, n})
	default:
		return fmt.Errorf("unknown section type %.80q; use [NAME], [NAME:children] or [NAME:vars]", kind)
	}
	return checkWord(name)
}

func (r *iniReader) hostLine(line string) error {
	words, err := splitWords(line, true)
	if err != nil {
		return err
	}
	if len(words) == 0 {
		return nil
	}
	v := newVars()
	for i, word := range words[1:] {
		key, value, ok := strings.Cut(word, "=")
		if !ok {
			return fmt.Errorf("word %d is not KEY=VALUE; put each host on its own line, and quote values that "+
				"contain spaces", i+2)
		}
		if err := setVar(v, key, value); err != nil {
			return err
		}
	}
	return r.addHosts(r.in, words[0], v)
}

func setVar(v vars, key, value string) error {
	if err := checkWord(key); err != nil {
		return err
	}
	if m := literal().FindStringSubmatch(value); m != nil {
		value = strings.NewReplacer(`\\`, `\`, `\'`, `'`, `\"`, `"`).Replace(m[1] + m[2] + m[3])
	}
	v.set(key, value)
	return nil
}

// splitWords splits a line as Python's shlex does. With comments, an unquoted # ends the line.
func splitWords(line string, comments bool) (words []string, err error) {
	var word []byte
	var quote byte
	began := false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\\' && i+1 < len(line) && (quote == 0 || quote == '"' && (line[i+1] == '"' || line[i+1] == '\\')):
			i++
			word, began = append(word, line[i]), true
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word = append(word, c)
		case c == '\'' || c == '"':
			quote, began = c, true
		case c == '#' && comments:
			i = len(line)
		case c == ' ' || c == '\t' || c == '\n':
			if began {
				words = append(words, string(word))
			}
			word, began = word[:0], false
		default:
			word, began = append(word, c), true
		}
	}
	if quote != 0 {
		return nil, errors.New("missing closing quote")
	}
	if began {
		words = append(words, string(word))
	}
	return words, nil
}
