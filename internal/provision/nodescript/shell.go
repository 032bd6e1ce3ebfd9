package nodescript

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// errShell is wrapped by every error of readShell.
var errShell = errors.New("cannot be parsed as a shell script")

// Package syntax recurses in its parser and in Walk. These limits keep its stack small.
const (
	maxFrames    = 900    // The parser's stack has room for 64 substitutions within each other.
	maxTreeDepth = 10_000 // The parser builds chains such as a && b && c in a loop, but each link is a level.
)

// maxMends limits how often a script is mended and parsed again.
const maxMends = 8

var (
	errTooDeep   = errors.New("substitutions or other constructs are nested more than 64 levels deep")
	errLongChain = fmt.Errorf("a chain of commands or operators is more than %d levels deep", maxTreeDepth)
)

// shellScript is a script in as much detail as Lint needs.
type shellScript struct {
	src      string
	commands []command    // They are in the order of the text.
	fine     map[int]bool // These lines have a comment lint:ok.
}

// readShell parses a script. An error wraps errShell and names the line.
func readShell(src string) (*shellScript, error) {
	src = strings.ToValidUTF8(src, "\ufffd") // Shells accept Latin-1, but the parser does not.
	file, src, err := parseShell(rewrite(src, misread()))
	if err != nil {
		return nil, fmt.Errorf("%w: %v", errShell, describeSyntaxError(err))
	}
	s := &shellScript{src: src, fine: make(map[int]bool)}
	if err := s.scanTree(file); err != nil {
		return nil, fmt.Errorf("%w: %v", errShell, err)
	}
	s.addStatements(file.Stmts, command{})
	return s, nil
}

// parseShell accepts Bash, POSIX and ksh, because a site chooses the shell for #!/bin/sh. The error is that for Bash.
// It also returns the text that it parsed.
func parseShell(src string) (*syntax.File, string, error) {
	parse := func(dialect syntax.LangVariant) (*syntax.File, error) {
		return syntax.NewParser(syntax.Variant(dialect), syntax.KeepComments(true)).Parse(&shallowReader{src: src}, "")
	}
	var first error
	for range maxMends {
		file, err := parse(syntax.LangBash)
		if err == nil || errors.Is(err, errTooDeep) {
			return file, src, err
		}
		// A mended text might hide the chain, and the parser has no sentinel for its own limit.
		if e, ok := errors.AsType[syntax.ParseError](err); ok && strings.HasPrefix(e.Text, "nesting is deeper") {
			return nil, "", errLongChain
		}
		first = cmp.Or(first, err)
		mended := mendForParser(src, file, err)
		if mended == src {
			break
		}
		src = mended
	}
	for _, dialect := range []syntax.LangVariant{syntax.LangPOSIX, syntax.LangMirBSDKorn} {
		if file, err := parse(dialect); err == nil {
			return file, src, nil
		}
	}
	return nil, "", first
}

// describeSyntaxError words an error of the parser like the other findings.
func describeSyntaxError(err error) error {
	if e, ok := errors.AsType[syntax.LangError](err); ok {
		return fmt.Errorf("line %d: bash does not support %s", e.Pos.Line(), e.Feature)
	}
	e, ok := errors.AsType[syntax.ParseError](err)
	if !ok {
		return err
	}
	for prefix, kind := range map[string]string{"without closing quote ": "a quote ", "without matching ": ""} {
		if rest, ok := strings.CutPrefix(e.Text, "reached EOF "+prefix); ok {
			quoted, _ := strconv.QuotedPrefix(rest)
			if opening, err := strconv.Unquote(quoted); err == nil {
				e.Text = kind + opening + " is not closed"
			}
		}
	}
	return fmt.Errorf("line %d: %s", e.Pos.Line(), e.Text)
}

// shallowReader feeds the parser, and fails when the parser's stack is too deep. The parser reads a KiB at a time,
// so it cannot get far beyond the limit.
type shallowReader struct {
	src string
	at  int
}

func (r *shallowReader) Read(p []byte) (int, error) {
	if runtime.Callers(maxFrames, make([]uintptr, 1)) > 0 {
		return 0, fmt.Errorf("line %d: %w", 1+strings.Count(r.src[:max(r.at-1, 0)], "\n"), errTooDeep)
	}
	if r.at == len(r.src) {
		return 0, io.EOF
	}
	n := copy(p, r.src[r.at:])
	// The parser misreads an escape within backquotes if it spans two reads, so a read ends with a line.
	if end := strings.LastIndexByte(r.src[r.at:r.at+n], '\n'); end >= 0 {
		n = end + 1
	}
	r.at += n
	return n, nil
}

// scanTree finds the comments lint:ok, and refuses a tree that is too deep to walk.
func (s *shellScript) scanTree(file *syntax.File) (err error) {
	note := func(comments ...syntax.Comment) {
		for _, c := range comments {
			if strings.Contains(c.Text, "lint:ok") {
				s.fine[lineOf(&c)] = true
			}
		}
	}
	depth := 0
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case nil:
			depth--
			return true
		case *syntax.Comment:
			note(*n)
		case *syntax.Stmt:
			note(n.Comments...) // Walk visits only the first of those that follow a statement.
		}
		if depth == maxTreeDepth {
			err = errLongChain
			return false
		}
		depth++
		return true
	})
	return err
}

func lineOf(n syntax.Node) int { return int(n.Pos().Line()) }

// nameLen is the length of the name of a variable at the beginning of s.
func nameLen(s string) int {
	for i := range len(s) {
		if c := s[i]; c != '_' && (c|0x20 < 'a' || c|0x20 > 'z') && (i == 0 || c < '0' || c > '9') {
			return i
		}
	}
	return len(s)
}

// word is an argument, an assignment, a file's name or a here-document.
type word struct {
	line    int
	literal string // This is its text if it has neither quotes nor expansions.
	plain   string // This is its text without quotes, with \x00 for each expansion.
	uses    []expansion
}

// expansion is a variable or a command substitution in a word.
type expansion struct {
	line    int
	command bool   // It is a command substitution.
	name    string // This is the variable's name, or the command's text.
	given   bool   // It handles an unset variable, as ${name:-…} does.
	assigns bool   // It is ${name:=…}.
}

// quoting tells which bytes a backslash escapes.
type quoting uint8

const (
	unquoted     quoting = iota // It escapes any byte.
	doubleQuoted                // It escapes $, `, " and itself. Here-documents are read so too.
	singleQuoted                // It escapes nothing.
)

// readWord converts a word, which may be nil.
func (s *shellScript) readWord(w *syntax.Word, q quoting) word {
	if w == nil || len(w.Parts) == 0 {
		return word{}
	}
	var plain strings.Builder
	writePlain(&plain, w.Parts, q)
	return word{line: lineOf(w), literal: w.Lit(), plain: plain.String(), uses: s.findExpansions(w)}
}

func writePlain(b *strings.Builder, parts []syntax.WordPart, q quoting) {
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			for v, i := part.Value, 0; i < len(v); i++ {
				if v[i] == '\\' && i+1 < len(v) &&
					(q == unquoted || q == doubleQuoted && strings.IndexByte("$`\"\\", v[i+1]) >= 0) {
					i++
				}
				b.WriteByte(v[i])
			}
		case *syntax.SglQuoted:
			b.WriteString(part.Value)
		case *syntax.DblQuoted:
			writePlain(b, part.Parts, doubleQuoted)
		default:
			b.WriteByte(0)
		}
	}
}

// defaulting lists the operators of ${name…} that handle an unset variable.
var defaulting = []syntax.ParExpOperator{
	syntax.DefaultUnset, syntax.DefaultUnsetOrNull, syntax.AssignUnset, syntax.AssignUnsetOrNull,
	syntax.ErrorUnset, syntax.ErrorUnsetOrNull, syntax.AlternateUnset, syntax.AlternateUnsetOrNull,
}

// findExpansions leaves out those within commands and arithmetic, whose values are not printed.
func (s *shellScript) findExpansions(in syntax.Node) (uses []expansion) {
	syntax.Walk(in, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.ArithmExp, *syntax.ProcSubst:
			return false
		case *syntax.CmdSubst:
			to := min(int(n.End().Offset()), len(s.src))
			from := min(int(n.Pos().Offset()), to)
			uses = append(uses, expansion{line: lineOf(n), command: true, name: s.src[from:to]})
			return false
		case *syntax.ParamExp:
			if n.Param == nil || n.Names != 0 { // ${!prefix*} reads no variable.
				break
			}
			e := expansion{line: lineOf(n), name: n.Param.Value}
			if n.Exp != nil {
				e.given = slices.Contains(defaulting, n.Exp.Op)
				e.assigns = n.Exp.Op == syntax.AssignUnset || n.Exp.Op == syntax.AssignUnsetOrNull
			}
			uses = append(uses, e)
		}
		return true
	})
	return uses
}
