package target

import (
	"slices"
	"strings"

	"dominion/call"
)

// Expr is a parsed expression. It is immutable and safe for concurrent use.
type Expr struct {
	text    string
	steps   []step
	without []*Expr  // subtracted from the result of steps
	narrow  bool     // only the names in among can match
	among   []string // sorted and unique
}

// step is a term and the operator before it.
type step struct {
	op    byte     // ',' (also for ';' and the first), '&' or '!'
	group string   // empty: none
	pat   *pattern // nil: all members of the group
}

// Parse parses an expression; the package documentation has the grammar and the limits. Errors wrap
// ErrSyntax, and give the position and a remedy.
func Parse(expr string) (*Expr, error) {
	const what = "target"
	if len(expr) > maxText {
		return nil, tooLong(what, expr, maxText)
	}
	if strings.Trim(expr, blanks) == "" {
		return nil, problemf(0, "the target is empty; use * for all machines").in(what, expr)
	}
	e := &Expr{text: expr}
	var total sum
	globs := 0
	for pt := range split(expr, ",;&!") {
		st, bad := parseTerm(pt, &total)
		if bad != nil {
			return nil, bad.shift(pt.at).in(what, expr)
		}
		if st.group != "" || st.pat.glob || st.op == '&' {
			globs++
		}
		if globs > maxGlobs {
			return nil, problemf(pt.at, "too many globs, groups and intersections (the limit is %d); create a group "+
				"for these machines", maxGlobs).in(what, expr)
		}
		e.steps = append(e.steps, st)
	}
	return e, nil
}

// parseTerm reads a name, a range, a glob or a group.
func parseTerm(pt part, total *sum) (step, *problem) {
	st := step{op: pt.op}
	if st.op != '&' && st.op != '!' {
		st.op = ','
	}
	switch {
	case pt.text == "" && pt.op == 0:
		return st, problemf(0, "a target is missing before the operator; add one, such as * for all machines")
	case pt.text == "":
		return st, problemf(0, "a target is missing after %q; add one, or remove the operator", pt.op)
	case pt.text[0] != '@':
		var bad *problem
		if st.pat, bad = parsePattern(pt.text, 0); bad != nil {
			return st, bad
		}
		if bad := st.pat.checkNames(); bad != nil {
			return st, bad
		}
		return st, total.add(st.pat)
	}
	name, members, colon := strings.Cut(pt.text[1:], ":")
	group, bad := parseGroupRef(name)
	if bad != nil {
		return st, bad.shift(1)
	}
	st.group = group
	if !colon {
		return st, nil
	}
	at := len(pt.text) - len(members)
	if members == "" {
		return st, problemf(at, "a pattern is missing after %q; use @%s:web1*, or @%s for all members", ":",
			group, group)
	}
	if st.pat, bad = parsePattern(members, 0); bad != nil {
		return st, bad.shift(at)
	}
	return st, nil
}

// GroupName checks the name of a group and lower-cases it: letters, digits,
// dots, hyphens and underscores, at most 64 bytes. Errors wrap ErrSyntax.
func GroupName(s string) (string, error) {
	name, bad := parseGroup(s)
	if bad != nil {
		return "", bad.in("group", s)
	}
	return name, nil
}

// GroupRef checks the text after "@" in a target: a group name, or SOURCE/GROUP for a group that a program
// at the overlord supplies. Both parts follow the rules of GroupName, but GROUP keeps its case and may not
// begin with a hyphen. Errors wrap ErrSyntax.
func GroupRef(s string) (string, error) {
	name, bad := parseGroupRef(s)
	if bad != nil {
		return "", bad.in("group", s)
	}
	return name, nil
}

// Source splits a group name from GroupRef or Groups. ok reports whether it has a source.
func Source(group string) (source, name string, ok bool) {
	source, name, ok = strings.Cut(group, "/")
	if !ok {
		return "", group, false
	}
	return source, name, true
}

func parseGroupRef(s string) (string, *problem) {
	head, tail, external := strings.Cut(s, "/")
	name, bad := parseGroup(head)
	if bad != nil || !external {
		return name, bad
	}
	if name[0] == '.' {
		return "", problemf(0, "the name of a group source cannot begin with a dot")
	}
	at := len(s) - len(tail)
	if _, bad := parseGroup(tail); bad != nil {
		return "", bad.shift(at)
	}
	if tail[0] == '-' {
		return "", problemf(at, "a group name cannot begin with a hyphen")
	}
	return name + "/" + tail, nil
}

func parseGroup(s string) (string, *problem) {
	if s == "" {
		return "", problemf(0, "the group name is missing; list the groups with: dominion group list")
	}
	if len(s) > maxGroup {
		return "", problemf(0, "the group name is longer than %d bytes", maxGroup)
	}
	if strings.ContainsAny(s, "*?[]") {
		return "", problemf(strings.IndexAny(s, "*?[]"), "a group name cannot be a pattern; name each group, as in "+
			"@web,@db")
	}
	if bad := checkText(s, '_'); bad != nil {
		return "", bad
	}
	return strings.ToLower(s), nil
}

// Without returns e minus the machines that x matches. Each is evaluated separately, as with -x, and
// neither is changed.
func (e *Expr) Without(x *Expr) *Expr {
	out := *e
	out.without = append(e.without[:len(e.without):len(e.without)], x)
	return &out
}

// Among returns a copy of e that matches only machines in names, which must be valid and in lower case. An
// unknown name in the list is reported if e covers it, even by a glob. The caller must not change names
// afterwards. A later call replaces the list.
func (e *Expr) Among(names []string) *Expr {
	out := *e
	out.narrow, out.among = true, normal(names)
	return &out
}

// Groups returns the groups in e and its exclusions, sorted and unique, in the form of GroupRef.
func (e *Expr) Groups() []string {
	var out []string
	for _, st := range e.steps {
		if st.group != "" {
			out = append(out, st.group)
		}
	}
	for _, x := range e.without {
		out = append(out, x.Groups()...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// String returns the text that Parse read, and " -x " before each exclusion.
func (e *Expr) String() string {
	s := e.text
	for _, x := range e.without {
		s += " -x " + x.String()
	}
	return s
}

// HasOpenGlob reports whether e adds machines by a glob that is not part of a group's term.
func (e *Expr) HasOpenGlob() bool {
	return slices.ContainsFunc(e.steps, func(st step) bool { return st.op == ',' && st.group == "" && st.pat.glob })
}

// UsesGroups reports whether e or one of its exclusions names a group.
func (e *Expr) UsesGroups() bool {
	for _, st := range e.steps {
		if st.group != "" {
			return true
		}
	}
	for _, x := range e.without {
		if x.UsesGroups() {
			return true
		}
	}
	return false
}

// Matches reports whether e matches name, known or not. It is always false if e uses groups, which only
// Resolve can evaluate. To check many names, it is far faster to call Resolve with them as Known.
func (e *Expr) Matches(name string) bool {
	name, err := call.ParseName(name)
	if err != nil || e.UsesGroups() {
		return false
	}
	return e.matches(name)
}

func (e *Expr) matches(name string) bool {
	in := false
	if _, is := slices.BinarySearch(e.among, name); e.narrow && !is {
		return false
	}
	for _, st := range e.steps {
		switch st.op {
		case ',':
			in = in || st.pat.match(name)
		case '&':
			in = in && st.pat.match(name)
		case '!':
			in = in && !st.pat.match(name)
		}
	}
	for _, x := range e.without {
		in = in && !x.matches(name)
	}
	return in
}
