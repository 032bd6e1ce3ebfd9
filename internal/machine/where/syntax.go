package where

import (
	"slices"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"
)

// plainEnv has no macros, so has() and exists() stay calls, and each part of a tree can be quoted as it was typed.
var plainEnv = sync.OnceValues(func() (*cel.Env, error) {
	return cel.NewCustomEnv(cel.ParserExpressionSizeLimit(MaxText), cel.ParserRecursionLimit(maxDepth*4))
})

// parsePlain returns nil for a text that does not parse.
func parsePlain(text string) *ast.AST {
	env, err := plainEnv()
	if err != nil {
		return nil
	}
	tree, issues := env.Parse(text)
	if issues.Err() != nil {
		return nil
	}
	return tree.NativeRep()
}

// listNodes returns the unchecked nodes of a condition, operands first. A text that does not parse has none.
func listNodes(text string) []ast.NavigableExpr {
	tree := parsePlain(text)
	if tree == nil {
		return nil
	}
	return ast.MatchDescendants(ast.NavigateAST(tree), ast.AllMatcher())
}

// findNodeAt returns the unchecked node at the position of an error, or nil.
func findNodeAt(text string, at common.Location) (node ast.NavigableExpr, isParsed bool) {
	tree := parsePlain(text)
	if tree == nil {
		return nil, false
	}
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree), ast.AllMatcher()) {
		start := tree.SourceInfo().GetStartLocation(n.ID())
		if start.Line() == at.Line() && start.Column() == at.Column() {
			return n, true
		}
	}
	return nil, true
}

// replaceNode returns the whole condition with each of some texts in the place of a node. It changes the tree.
func replaceNode(node ast.NavigableExpr, replacements []string) (conditions []string) {
	root := node
	for above, ok := node.Parent(); ok; above, ok = above.Parent() {
		root = above
	}
	for _, text := range replacements {
		node.SetKindCase(ast.NewExprFactory().NewIdent(node.ID(), "("+text+")"))
		conditions = append(conditions, formatNode(root))
	}
	return conditions
}

// formatNode returns the text of a node of listNodes, on one line.
func formatNode(e ast.Expr) string {
	text, _ := parser.Unparse(e, ast.NewSourceInfo(nil), parser.WrapOnOperators()) // Only macros make it fail.
	return text
}

// formatWith is formatNode with another text in the place of one operand.
func formatWith(whole, operand ast.Expr, replacement string) string {
	text, old := formatNode(whole), formatNode(operand)
	operands := operandsOf(whole)
	isRight := len(operands) == 2 && operands[1].ID() == operand.ID()
	// The text of a right operand may also occur in the left one, as the 1 does in load.m1 == 1.
	if at := strings.LastIndex(text, old); isRight && at >= 0 {
		return text[:at] + replacement + text[at+len(old):]
	}
	return strings.Replace(text, old, replacement, 1)
}

// functionOf returns the function or operator that a node calls, or "".
func functionOf(e ast.Expr) string {
	if e == nil || e.Kind() != ast.CallKind {
		return ""
	}
	return e.AsCall().FunctionName()
}

// operandsOf returns the arguments of a call, after its target if it has one.
func operandsOf(e ast.Expr) []ast.Expr {
	if functionOf(e) == "" {
		return nil
	}
	c := e.AsCall()
	if c.IsMemberFunction() {
		return slices.Concat([]ast.Expr{c.Target()}, c.Args())
	}
	return c.Args()
}

// findOtherOperand returns the second of two operands, given either one. It returns nil for any other node.
func findOtherOperand(whole, operand ast.Expr) ast.Expr {
	switch operands := operandsOf(whole); {
	case len(operands) != 2:
		return nil
	case operands[0].ID() == operand.ID():
		return operands[1]
	default:
		return operands[0]
	}
}

// listAlternatives returns the elements of a list, the keys of a map, or else the node itself.
func listAlternatives(e ast.Expr) (all []ast.Expr) {
	switch e.Kind() {
	case ast.ListKind:
		return e.AsList().Elements()
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			all = append(all, entry.AsMapEntry().Key())
		}
		return all
	}
	return []ast.Expr{e}
}

// pathOf returns the variable and the keys of a node such as facts.site["bays"], or nil.
func pathOf(e ast.Expr) []string {
	var above []string
	var key string
	switch {
	case e.Kind() == ast.IdentKind:
		return []string{e.AsIdent()}
	case e.Kind() == ast.SelectKind:
		above, key = pathOf(e.AsSelect().Operand()), e.AsSelect().FieldName()
	case functionOf(e) == operators.Index:
		above, key = pathOf(operandsOf(e)[0]), literalText(operandsOf(e)[1])
	}

	if above == nil || key == "" {
		return nil
	}
	return append(above, key)
}

// findConversion returns the function that turns a text into the type of a literal, or of the literals in a list.
// It returns "" for any other node, and for nil.
func findConversion(e ast.Expr) (function string) {
	if e == nil {
		return ""
	}
	for _, one := range listAlternatives(e) {
		if one.Kind() != ast.LiteralKind {
			return ""
		}
		switch one.AsLiteral().(type) {
		case types.Double:
			return "double"
		case types.Int, types.Uint, types.Bool, types.String:
			function = one.AsLiteral().Type().TypeName()
		}
	}
	return function
}

// isOrdering reports whether an operator is <, <=, > or >=.
func isOrdering(operator string) bool {
	return accepted[operator] != nil && operator != operators.Equals && operator != operators.NotEquals
}
