package nodescript

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"
)

// rewriting replaces the matches of an expression.
type rewriting struct {
	pattern *regexp.Regexp
	with    string
}

// misread lists what the parser reads differently from a shell, and perhaps without an error.
var misread = sync.OnceValue(func() []rewriting {
	const beforeComment = `(?:[^'"#\\\n]|\\.|'[^'\n]*'|"(?:[^"\\\n]|\\.)*"|[^\s'"\\]#+)*`
	return []rewriting{
		// A backslash does not continue a comment.
		{regexp.MustCompile(`(?m)^(` + beforeComment + `[ \t;]#.*)\\$`), "$1"},
		// Within double quotes, a lone apostrophe in ${name:-it's} is no quote.
		{regexp.MustCompile(`("[^"'\n]*\$\{\w+:?[-=?+][^{}'"\n]*)'([^{}'"\n]*\})`), "$1$2"},
	}
})

// refused lists what shells accept and the parser does not.
var refused = sync.OnceValue(func() []rewriting {
	return []rewriting{
		// The parser takes the keys of an associative array for arithmetic.
		{regexp.MustCompile(`\[[^][\n]+\](\+?=)`), "[0]$1"},
		{regexp.MustCompile(`(\$\{[#!]?\w+)\[[^][\n]+\]`), "$1[0]"},
		{regexp.MustCompile(`(?m)(^|[\s;&|(])![ \t]+![ \t]`), "$1"},
		{regexp.MustCompile(`(?m)((?:^|[^<])<<-?[ \t]*)(\$\w+)`), "$1'$2'"},
	}
})

// wholeArithmetic matches $((…)) on one line, with at most one more level of parentheses.
var wholeArithmetic = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\$\(\((?:[^()\n]|\([^()\n]*\))*\)\)`)
})

func rewrite(src string, all []rewriting) string {
	for _, r := range all {
		src = r.pattern.ReplaceAllString(src, r.with)
	}
	return src
}

// mendForParser rewrites what the parser refuses and shells accept: data after the last command, a here-document
// that ends with the file, $((a) | b), and the forms of refused. file has the statements up to the error.
// No line moves.
func mendForParser(src string, file *syntax.File, err error) string {
	if i := slices.IndexFunc(file.Stmts, endsScript); i >= 0 {
		at := min(int(file.Stmts[i].Pos().Offset()), len(src))
		if line, rest, _ := strings.Cut(src[at:], "\n"); rest != "" && !strings.HasSuffix(line, `\`) {
			return src[:at+len(line)]
		}
	}
	if mended := rewrite(src, refused()); mended != src {
		return mended
	}
	e, ok := errors.AsType[syntax.ParseError](err)
	if !ok {
		return src
	}
	if quoted, ok := strings.CutPrefix(e.Text, "unclosed here-document "); ok {
		end, _ := strconv.Unquote(quoted) // Without it, the error stays.
		return src + "\n" + end + "\n"
	}
	before := src[:min(int(e.Pos.Offset())+len("$(("), len(src))]
	at := strings.LastIndex(before, "$((")
	if at <= strings.LastIndexByte(before[:max(len(before)-3, 0)], '\n') {
		return src
	}
	if sum := wholeArithmetic().FindString(src[at:]); sum != "" { // It may have a variable for an operator.
		return src[:at] + "0" + src[at+len(sum):]
	}
	return src[:at] + "$( (" + src[at+len("$(("):]
}

// endsScript reports whether the shell reads nothing after a statement.
func endsScript(stmt *syntax.Stmt) bool {
	c, ok := stmt.Cmd.(*syntax.CallExpr)
	if !ok || len(c.Args) == 0 || stmt.Background {
		return false
	}
	var name strings.Builder
	writePlain(&name, c.Args[0].Parts, unquoted)
	return name.String() == "exit" || name.String() == "exec" && len(c.Args) > 1
}
