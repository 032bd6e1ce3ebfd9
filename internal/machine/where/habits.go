package where

import (
	"fmt"
	"regexp"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// opaqueText finds the strings and the names of fields, whose words are no part of the grammar.
var opaqueText = lazyregexp.New(`"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|\.[A-Za-z_]\w*`)

// regexpEscape finds an escape that regular expressions have and CEL's strings lack, outside a raw string.
var regexpEscape = lazyregexp.New(`(matches\((?:\w+\s*,)?\s*["'](?:\\\\|[^"'\\])*)(\\[dDsSwW.+*()\[\]{}|^$-])`)

// habits has forms from SQL, shell and Python. A pattern sees a string, or a name with its fields, as one word.
var habits = []struct{ pattern, replacement, problem string }{
	{`["']`, "", "a closing quote is missing"},
	{`(?i)([\w\[\]]+)\s+not\s+in\s+(\w+|[(\[].*?[)\]])`, "!($1 in $2)", `use ! before the whole test, not "not in"`},
	{
		`(?i)([\w\[\]]+)\s+between\s+([\w.]+)\s+and\s+([\w.]+)`, "($1 >= $2 && $1 <= $3)",
		`use >= and <= for a range, not "between"`,
	},
	{`(?i)\band\b|\s-a\s`, " && ", "use && to require both conditions"},
	{`(^|[^&])&([^&]|$)`, "$1&&$2", "use && to require both conditions, not &"},
	{`(?i)\bor\b|\s-o\s`, " || ", "use || to require either condition"},
	{`(^|[^|])\|([^|]|$)`, "$1||$2", "use || to require either condition, not |"},
	{`\s*=~\s*(\w+)`, ".matches($1)", "use matches() for a regular expression, not =~"},
	{`(?i)\bi?like\b|[=!]~`, "", "use startsWith(), endsWith(), contains() or matches() to test for a pattern"},
	{`\s+(contains|matches|startsWith|endsWith)\s+(\w+)`, ".$1($2)", "a function needs a dot and parentheses"},
	{`(?i)\bis\s+not\b|<>|!==|\s-ne\s`, " != ", "use != to test that values differ"},
	{`(?i)\bnot\b([^&|]*)`, "!($1)", `use ! to negate a condition, not "not"`},
	{`(?i)\s-[gl][te]\s|=[<>]`, "", "use <, <=, > or >= to compare values"},
	{`(?i)\bis\b|===|\s-eq\s`, " == ", "use == to compare values"},
	{`(^|[^=!<>])=([^=]|$)`, "$1==$2", "use == to compare values, not ="},
	{`\bIN\b`, "in", `use "in" in lower case`},
	{`\bin\s*[({]([^(){}:]*)[)}]`, "in [$1]", "a list needs square brackets"},
	{`\$\{?(\w*)\}?`, "$1", "a condition cannot use $ or the variables of the shell"},
	{`([=!]=\s*|\[)(/[\w/.-]*|\d+\.\d+\.[\w.-]+)`, `$1"$2"`, "a string needs quotes"},
	{`(\d)\s*%\s*($|[&|)])`, "$1$2", "a number cannot have a unit; omit the %"},
	{
		`(?i)\b(?:memory|mem|ram)(?:_gb)?\s*([<>]=?|[=!]=)\s*(\d+)\s*gi?b?\b`, "facts.memory_gb $1 $2",
		"a number cannot have a unit; convert it to the unit of the field",
	},
	{
		`(?i)\b\d+\s*([kmgt]i?b?|[shd])\b`, "",
		"a number cannot have a unit; convert it to the unit of the field, which ends its name, as in _gb or _bytes",
	},
}

// diagnoseHabit describes the first of the habits in a text that does not parse, or returns nil.
func diagnoseHabit(text string) *diagnosis {
	var hidden []string
	code := opaqueText().ReplaceAllStringFunc(text, func(opaque string) string {
		word := fmt.Sprintf("__%d__", len(hidden))
		hidden = append(hidden, word, opaque)
		return word
	})

	if what := input.Pasted(code); strings.Contains(what, "quote") {
		return &diagnosis{problem: "the condition contains " + what, advice: "use straight quotes"}
	} else if what != "" {
		return &diagnosis{problem: "the condition contains " + what, advice: "retype it"}
	}
	if m := regexpEscape().FindStringSubmatch(text); m != nil {
		return &diagnosis{
			problem: `a backslash in a string must be doubled: use \` + m[2] + ` for ` + m[2],
			guesses: []string{regexpEscape().ReplaceAllString(text, `$1\$2`)},
		}
	}

	for _, h := range habits {
		pattern := regexp.MustCompile(h.pattern)
		if !pattern.MatchString(code) {
			continue
		}
		d := &diagnosis{problem: h.problem}
		if h.replacement != "" {
			d.guesses = []string{strings.NewReplacer(hidden...).Replace(pattern.ReplaceAllString(code, h.replacement))}
		}
		return d
	}
	return nil
}

// lowerNames puts the texts that are compared with name into lower case, since names have no case.
// A whole name loses its final dot. Groups keep their spelling: overlords exchange their members under it.
func lowerNames(tree *cel.Ast) {
	lower := func(e ast.Expr, whole bool) {
		if e.Kind() != ast.LiteralKind {
			return
		}
		if s, ok := e.AsLiteral().Value().(string); ok {
			if whole {
				s = strings.TrimSuffix(s, ".")
			}
			e.SetKindCase(ast.NewExprFactory().NewLiteral(e.ID(), types.String(strings.ToLower(s))))
		}
	}
	isName := func(e ast.Expr) bool {
		return e.Kind() == ast.IdentKind && e.AsIdent() == "name"
	}
	ast.PostOrderVisit(tree.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind {
			return
		}
		c := e.AsCall()
		switch c.FunctionName() {
		case operators.Equals, operators.NotEquals, operators.In, "startsWith", "endsWith", "contains":
		case overloads.Matches:
			if args := c.Args(); isName(args[0]) || c.IsMemberFunction() && isName(c.Target()) {
				ignoreCase(args[len(args)-1])
			}
			return
		default:
			return
		}
		if args := c.Args(); isName(args[0]) || isName(args[len(args)-1]) || c.IsMemberFunction() && isName(c.Target()) {
			for _, arg := range args {
				lower(arg, !c.IsMemberFunction())
				if arg.Kind() == ast.ListKind {
					for _, entry := range arg.AsList().Elements() {
						lower(entry, true)
					}
				}
			}
		}
	}))
}

// ignoreCase makes a literal regular expression match letters in any case.
func ignoreCase(pattern ast.Expr) {
	if pattern.Kind() != ast.LiteralKind {
		return
	}
	if s, ok := pattern.AsLiteral().Value().(string); ok {
		pattern.SetKindCase(ast.NewExprFactory().NewLiteral(pattern.ID(), types.String("(?i)"+s)))
	}
}
