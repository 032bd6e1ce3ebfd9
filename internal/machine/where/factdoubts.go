package where

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// factUse is one use of an own fact. No schema has its type, so only a machine's value shows whether the use fits.
type factUse struct {
	path []string // path begins with facts and site.
	// test is an expression that uses the fact in the same way, and reads nothing else.
	test string
	// wants is the name of the type that the use needs, or "" if that is not known.
	wants string
	// converted is the test with a conversion to that type, if there is one.
	converted string
}

// These values of factUse.wants have no conversion.
const (
	wantsList     = "list"
	wantsPresence = "presence"
)

var listFunctions = []string{operators.Index, "all", "exists", "exists_one", "filter", "map", "join"}

func findFactUses(condition string) (uses []factUse) {
	for _, n := range listNodes(condition) {
		path := pathOf(n)
		above, hasParent := n.Parent()
		if len(path) < 3 || path[0] != factsPath || path[1] != "site" || !hasParent || pathOf(above) != nil {
			continue
		}

		use := classifyFactUse(above, n)
		use.path = path
		uses = append(uses, use)
	}
	return uses
}

func classifyFactUse(whole, fact ast.Expr) factUse {
	function, name := functionOf(whole), formatNode(fact)
	isFirst := function != "" && operandsOf(whole)[0].ID() == fact.ID()
	takesList := slices.Contains(listFunctions, function)
	isLogical := slices.Contains([]string{operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot}, function)
	conversion := findConversion(findOtherOperand(whole, fact))

	switch {
	case function == operators.Has:
		return factUse{test: formatNode(whole), wants: wantsPresence}
	case takesList && isFirst, function == operators.In && !isFirst:
		return factUse{test: `"" in ` + name, wants: wantsList}
	case isLogical:
		return factUse{test: "!" + name, wants: "bool", converted: "bool(" + name + ")"}
	case conversion == "string" && isOrdering(function): // FindTextOrderings has the better advice.
	case conversion != "" && (conversion == "string" || !whole.AsCall().IsMemberFunction()):
		converted := formatWith(whole, fact, conversion+"("+name+")")
		return factUse{test: formatNode(whole), wants: conversion, converted: converted}
	}
	return factUse{test: name}
}

// ExtractFactTests returns a condition for --where that uses own facts as the condition of a step does, or "" if that
// uses none. An overlord's doubts about the one apply to the other.
func ExtractFactTests(condition string) string {
	var tests []string
	for _, use := range findFactUses(condition) {
		tests = append(tests, use.test)
	}
	if tests == nil {
		return ""
	}
	return "size([" + strings.Join(tests, ", ") + "]) > 0"
}

// doubtOwnFacts finds the own facts that have another type than their use needs. If the condition was decided, such a
// fact did not matter, except to has(), which is false for each key of a text.
func (e *Expr) doubtOwnFacts(m Machine, isUndecided bool) (doubts []Doubt) {
	var facts map[string]any
	for _, use := range e.factUses {
		if !isUndecided && (use.wants != wantsPresence || len(use.path) == 3) {
			continue
		}
		if facts == nil {
			facts, _ = e.facts.decode(m.Facts) // Unreadable facts raise no doubt.
		}

		value, length := followPath(facts, use.path)
		isWhole := length == len(use.path)
		doubt := Doubt{Subject: use.test, Detail: strconv.Itoa(length)}
		switch value.(type) {
		case string:
			if !isWhole || !slices.Contains([]string{"", "string", wantsPresence}, use.wants) {
				doubt.Kind = doubtText
			}
		case float64, bool:
			if isWhole && use.wants == "string" {
				doubt.Kind = doubtNotText
			}
		}
		if doubt.Kind != "" {
			doubts = append(doubts, doubt)
		}
	}
	return doubts
}

// followPath descends as long as there are objects, and returns the last value with the length of its path.
func followPath(facts map[string]any, path []string) (value any, length int) {
	value = facts
	for length = 1; length < len(path); length++ {
		object, ok := value.(map[string]any)
		if !ok {
			break
		}
		value = object[path[length]]
	}
	return value, length
}

// describeFactDoubt returns "" unless the doubt is about an own fact of the expression.
func (e *Expr) describeFactDoubt(d Doubt, machines string) string {
	at := slices.IndexFunc(e.factUses, func(use factUse) bool { return use.test == d.Subject })
	length, err := strconv.Atoi(d.Detail)
	if at < 0 || err != nil || length < 1 || length > len(e.factUses[at].path) {
		return ""
	}

	use := e.factUses[at]
	name := strings.Join(use.path[:length], ".")
	switch {
	case d.Kind == doubtNotText && use.converted != "":
		return fmt.Sprintf("%s is not a string on %s, so the condition fails there; use %s",
			name, machines, use.converted)
	case d.Kind != doubtText:
		return ""
	case length == len(use.path) && use.converted != "":
		return fmt.Sprintf("%s is a string on %s, so the condition fails there; use %s", name, machines, use.converted)
	}
	return fmt.Sprintf("%s is a plain string on %s, not a list or an object; search it with contains() or split(), "+
		"or store it as JSON in a file whose name ends in .json", name, machines)
}
