package where

import (
	"fmt"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"

	"dominion/internal/text/input"
)

// explain describes an expression's first problem and its position in one line. For an unknown fact it
// suggests similar names. parsed is nil after a syntax error.
func (l *Language) explain(p *provider, text string, parsed *cel.Ast, issues *cel.Issues) string {
	errs := issues.Errors()
	if len(errs) == 0 {
		return oneLine(issues.Err().Error())
	}
	if function := FindAddedFunction(text); function != "" && l.isForRoster {
		return "a roster cannot use " + function + ", because an agent of release 0.3.0 could not read it; " +
			"use ==, in, startsWith, endsWith, contains or matches"
	}
	if advice := habit(text); advice != "" && len(p.missing) == 0 {
		return advice
	}
	first := errs[0]
	at := ""
	if line, col := first.Location.Line(), first.Location.Column(); line == 1 && col >= 0 {
		at = fmt.Sprintf(" (character %d)", col+1)
	} else if line > 1 {
		at = fmt.Sprintf(" (line %d, character %d)", line, col+1)
	}
	msg := plainMessage(oneLine(first.Message))
	if parsed != nil {
		ast.PreOrderVisit(parsed.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
			if e.ID() != first.ExprID {
				return
			}
			if advice := adviseConversion(e, first.Message); advice != "" {
				problem, _, _ := strings.Cut(msg, "; ")
				msg = problem + "; " + advice
			}
		}))
	}
	if len(msg) > 300 {
		msg = strings.ToValidUTF8(msg[:300], "") + "…"
	}
	for _, m := range p.missing {
		if msg == "undefined field '"+m.name+"'" {
			msg = m.words(l.words.noun)
			break
		}
	}
	if what, ok := strings.CutPrefix(msg, "undeclared reference to '"); ok && !strings.Contains(text, what[:max(strings.IndexByte(what, '\''), 0)]+"(") {
		what, _, _ = strings.Cut(what, "'")
		msg = fmt.Sprintf("there is no %q; there are %s, and a text needs quotes", what, l.words.all)
		if l.words.noun == "fact" && (what == "state" || what == "connected") {
			msg += "; for offline machines: dominion machines --offline, or --state lost"
		}
	}
	return msg + at
}

// words returns the message for an unknown field, with suggestions.
func (m missing) words(noun string) string {
	in := strings.TrimPrefix(m.in.path+".", ".") // figures have no prefix
	path := in + m.name
	if len(m.in.order) == 0 {
		return fmt.Sprintf("there is no %s %s, and no other in its place", noun, path)
	}
	near := input.Nearest(m.name, m.in.order)
	for i, n := range near {
		near[i] = in + n
	}
	if len(near) == 0 {
		return fmt.Sprintf("there is no %s %s; there are %s", noun, path, strings.Join(m.in.order, ", "))
	}
	return fmt.Sprintf("there is no %s %s; near: %s", noun, path, strings.Join(near, ", "))
}
