package where

import (
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// LabelUse is a label that an expression spells out.
type LabelUse struct {
	Key string
	// Value is a text with which the label is compared. It is empty in the use that stands for the key itself.
	Value string
	// Optional reports whether the expression tests for the key, and so expects machines without it.
	Optional bool
}

// String returns KEY, or KEY=VALUE.
func (u LabelUse) String() string {
	if u.Value == "" {
		return u.Key
	}
	return u.Key + "=" + u.Value
}

// labelReads describes how an expression reads the variable labels.
type labelReads struct {
	uses []LabelUse // Each key comes before its values.
	all  bool       // It may also read keys that it does not spell out.
	// spared has the uses that keep a machine from matching, each as its String.
	spared []string
}

// Labels returns the keys and values that the expression spells out. all reports whether it may read other keys too.
func (e *Expr) Labels() (uses []LabelUse, all bool) { return e.labels.uses, e.labels.all }

// ReadsLabels reports whether the expression depends on labels.
func (e *Expr) ReadsLabels() bool { return e.labels.all || len(e.labels.uses) > 0 }

// IsSettledBy reports whether some labels have every key that the expression reads.
func (e *Expr) IsSettledBy(labels map[string]string) bool {
	return !e.labels.all && !slices.ContainsFunc(e.labels.uses, func(u LabelUse) bool { return labels[u.Key] == "" })
}

// LacksLabel reports whether the expression reads a key that some labels do not have, without testing for it.
func (e *Expr) LacksLabel(labels map[string]string) bool {
	isTested := func(key string) bool {
		return slices.ContainsFunc(e.labels.uses, func(u LabelUse) bool { return u.Key == key && u.Optional })
	}
	return slices.ContainsFunc(e.labels.uses, func(u LabelUse) bool { return labels[u.Key] == "" && !isTested(u.Key) })
}

// ReadsFacts reports whether the expression depends on facts.
func (e *Expr) ReadsFacts() bool { return len(e.reads) > 0 }

func findLabelReads(tree *cel.Ast) (r labelReads) {
	tested := make(map[string]bool)
	for _, n := range ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind)) {
		if n.AsIdent() != "labels" {
			continue
		}
		key, tests := findKey(n)
		if key == "" {
			r.all = true
			continue
		}
		tested[key] = tested[key] || tests
		access, _ := n.Parent() // findKey has found it.
		for _, literal := range append([]any{""}, findComparedLiterals(access)...) {
			value, _ := literal.(string) // has() may be compared with true.
			use := LabelUse{Key: key, Value: value}
			if !slices.Contains(r.uses, use) {
				r.uses = append(r.uses, use)
			}
			if isNegated(access) {
				r.spared = append(r.spared, use.String())
			}
		}
	}
	for i, use := range r.uses {
		r.uses[i].Optional = tested[use.Key]
	}
	return r
}

// Spares reports whether the expression leaves out the machines with a label, as labels.env != "prod" does.
func (e *Expr) Spares(u LabelUse) bool { return slices.Contains(e.labels.spared, u.String()) }

// HasExclusion reports whether a label or group may keep a machine from matching, as in labels.env != "prod".
func (e *Expr) HasExclusion() bool { return e.hasExclusion }

func findExclusion(tree *cel.Ast) bool {
	idents := ast.MatchDescendants(ast.NavigateAST(tree.NativeRep()), ast.KindMatcher(ast.IdentKind))
	return slices.ContainsFunc(idents, func(n ast.NavigableExpr) bool {
		return (n.AsIdent() == "labels" || n.AsIdent() == "groups") && !isPlainlyRequired(n)
	})
}

// isPlainlyRequired reports whether a variable is part of one test that is joined to the rest only by && and ||.
func isPlainlyRequired(variable ast.NavigableExpr) bool {
	_, isInTest := member(variable)
	hasKey, _ := findKey(variable)
	if !isInTest && hasKey == "" {
		return false
	}

	hasPassedTest := false
	for above, ok := variable.Parent(); ok; above, ok = above.Parent() {
		function := functionOf(above)
		isJunction := function == operators.LogicalAnd || function == operators.LogicalOr
		if function == operators.NotEquals || (hasPassedTest && !isJunction) {
			return false
		}
		hasPassedTest = hasPassedTest || above.Type().IsExactType(cel.BoolType)
	}
	return true
}

// isNegated reports whether an odd number of ! and != stand above a node.
func isNegated(n ast.NavigableExpr) (is bool) {
	for above, ok := n.Parent(); ok; above, ok = above.Parent() {
		if functionOf(above) == operators.LogicalNot || functionOf(above) == operators.NotEquals {
			is = !is
		}
	}
	return is
}

// findKey returns the literal key that is looked up in a map, or "". tests reports whether only its presence counts.
func findKey(labels ast.NavigableExpr) (key string, tests bool) {
	if key, ok := member(labels); ok {
		return key, true
	}
	switch above, ok := labels.Parent(); {
	case ok && above.Kind() == ast.SelectKind:
		return above.AsSelect().FieldName(), above.AsSelect().IsTestOnly()
	case ok && above.Kind() == ast.CallKind && above.AsCall().FunctionName() == operators.Index:
		return literalText(above.AsCall().Args()[1]), false
	}
	return "", false
}

// findComparedLiterals returns the texts, numbers and booleans with which ==, != or in compares a value.
func findComparedLiterals(value ast.NavigableExpr) (literals []any) {
	above, ok := value.Parent()
	if !ok || above.Kind() != ast.CallKind {
		return nil
	}
	others := above.AsCall().Args()
	switch op := above.AsCall().FunctionName(); {
	case op == operators.In && others[1].Kind() == ast.ListKind:
		others = others[1].AsList().Elements()
	case op != operators.Equals && op != operators.NotEquals:
		return nil
	}
	for _, e := range others {
		if e.Kind() == ast.LiteralKind && e.AsLiteral().Type() != cel.NullType {
			literals = append(literals, e.AsLiteral().Value())
		}
	}
	return literals
}

// literalText returns "" for anything but a literal text.
func literalText(e ast.Expr) (text string) {
	if e.Kind() == ast.LiteralKind {
		text, _ = e.AsLiteral().Value().(string)
	}
	return text
}
