package where

import (
	"fmt"
	"regexp/syntax"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// findOutput reports whether a node is the output of a step. id is empty for the step's own result.
func findOutput(e ast.Expr) (id string, ok bool) {
	path := pathOf(e)
	switch {
	case len(path) == 3 && path[0] == "steps":
		id = path[1]
	case len(path) != 2 || path[0] != "result":
		return "", false
	}
	return id, slices.Contains([]string{"stdout", "stderr", "stdout_tail", "stderr_tail"}, path[len(path)-1])
}

// formatTrimmed is formatNode, with trim() after the output of a step.
func formatTrimmed(e ast.Expr) string {
	if _, ok := findOutput(e); ok {
		return formatNode(e) + ".trim()"
	}
	return formatNode(e)
}

// FindForgottenNewlines describes each likely mistake of using a step's output as if it had no final newline.
// printsLines reports whether the step with an id ends its output with one. The id of the condition's own step is "".
func FindForgottenNewlines(condition string, printsLines func(id string) bool) (mistakes []string) {
	nodes := listNodes(condition)
	for _, output := range nodes {
		if id, ok := findOutput(output); !ok || !printsLines(id) {
			continue
		}

		value := output
		use, ok := value.Parent()
		for ok && keepsNewline(use) {
			value = use
			use, ok = value.Parent()
		}

		if ok && forgetsNewline(use, value, nodes) {
			mistakes = append(mistakes, fmt.Sprintf("%s does not allow for the newline that ends the output; use %s",
				formatNode(use), formatWith(use, output, formatTrimmed(output))))
		}
	}
	return mistakes
}

// keepsNewline reports whether a call's result ends with a newline if its operand does.
func keepsNewline(e ast.Expr) bool {
	switch operands := operandsOf(e); functionOf(e) {
	case "lowerAscii", "upperAscii", "string", "dyn":
		return true
	case "substring":
		return len(operands) == 2
	case "replace", "split":
		return len(operands) > 1 && !strings.Contains(literalText(operands[1]), "\n")
	}
	return false
}

// forgetsNewline reports whether a call goes wrong if its operand value ends with a newline.
func forgetsNewline(use, value ast.Expr, all []ast.NavigableExpr) bool {
	lacksNewline := func(e ast.Expr) bool {
		if path := pathOf(e); path != nil {
			return path[0] == "name" || path[0] == factsPath
		}
		text := literalText(e)
		hasBothForms := slices.ContainsFunc(all, func(n ast.NavigableExpr) bool { return literalText(n) == text+"\n" })
		return text != "" && !strings.HasSuffix(text, "\n") && !hasBothForms
	}

	switch other := findOtherOperand(use, value); functionOf(use) {
	case "int", "uint", "double", "bool", "duration", "timestamp", "version":
		return true
	case operators.Equals, operators.NotEquals, operators.In, "endsWith":
		return other != nil && slices.ContainsFunc(listAlternatives(other), lacksNewline)
	case "startsWith", "contains":
		return other != nil && other.ID() == operandsOf(use)[0].ID() && lacksNewline(other)
	case "matches":
		return other != nil && endsBeforeNewline(literalText(other))
	}
	return false
}

// endsBeforeNewline reports whether a regular expression wants the text to end after some character, and allows no
// newline there. Unlike in grep and Python, $ does not match before a final newline.
func endsBeforeNewline(pattern string) bool {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return false
	}
	prog, err := syntax.Compile(parsed.Simplify())
	if err != nil || len(prog.Inst) > maxRegexp {
		return false
	}

	return slices.ContainsFunc(prog.Inst, func(in syntax.Inst) bool {
		if len(in.Rune) == 0 || takesNewline(in) {
			return false
		}
		next := listNextTests(prog, in.Out, make(map[uint32]bool))
		return slices.ContainsFunc(next, isEndOfText) && !slices.ContainsFunc(next, takesNewline)
	})
}

func takesNewline(in syntax.Inst) bool {
	return in.Op == syntax.InstMatch || len(in.Rune) > 0 && in.MatchRune('\n')
}

func isEndOfText(in syntax.Inst) bool {
	return in.Op == syntax.InstEmptyWidth && syntax.EmptyOp(in.Arg)&syntax.EmptyEndText != 0
}

// listNextTests follows a regular expression from one instruction to those that read a character or end the match.
func listNextTests(prog *syntax.Prog, at uint32, seen map[uint32]bool) []syntax.Inst {
	if seen[at] {
		return nil
	}
	seen[at] = true

	switch in := prog.Inst[at]; {
	case in.Op == syntax.InstAlt:
		return append(listNextTests(prog, in.Out, seen), listNextTests(prog, in.Arg, seen)...)
	case in.Op == syntax.InstCapture, in.Op == syntax.InstNop, in.Op == syntax.InstEmptyWidth && !isEndOfText(in):
		return listNextTests(prog, in.Out, seen)
	default:
		return []syntax.Inst{in}
	}
}
