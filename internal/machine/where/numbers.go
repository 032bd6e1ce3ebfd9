package where

import (
	"fmt"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"

	"dominion/internal/text/lazyregexp"
)

// These shapes leave out texts that are made to be sorted, such as 007, 20270105 and 2027-01-05.
var (
	integerShape = lazyregexp.New(`^-?(0|[1-9][0-9]{0,6}|[1-9][0-9]{8,17})$`)
	decimalShape = lazyregexp.New(`^-?[0-9]+\.[0-9]+$`)
	dottedShape  = lazyregexp.New(`^[0-9]{1,3}\.[0-9]+[A-Za-z0-9+._~-]*$`)
	versionName  = lazyregexp.New(`version|kernel|release|firmware`)
)

// FindTextOrderings describes each likely mistake of ordering numbers as texts, as labels.rack > "9" does.
func FindTextOrderings(condition string) (mistakes []string) {
	for _, n := range listNodes(condition) {
		if !isOrdering(functionOf(n)) {
			continue
		}
		for i := range 2 {
			if fixed := convertOrdering(n, i); fixed != "" {
				mistakes = append(mistakes,
					fmt.Sprintf(`%s compares strings, so "10" sorts before "9"; use %s`, formatNode(n), fixed))
			}
		}
	}
	return mistakes
}

// convertOrdering returns a comparison with its operand i as a number or version, if the other one looks like that.
func convertOrdering(comparison ast.Expr, i int) string {
	operand, literal := operandsOf(comparison)[i], literalText(operandsOf(comparison)[1-i])
	if slices.Contains([]string{"pkg", "source", "version", "int", "double", "size", "charAt"}, functionOf(operand)) {
		return ""
	}

	value := formatTrimmed(operand)
	isVersion := versionName().MatchString(value)
	var sides [2]string
	switch {
	case integerShape().MatchString(literal) && !isVersion:
		sides[i], sides[1-i] = "int("+value+")", literal
	case decimalShape().MatchString(literal) && !isVersion:
		sides[i], sides[1-i] = "double("+value+")", literal
	case integerShape().MatchString(literal), dottedShape().MatchString(literal):
		sides[i], sides[1-i] = "version("+value+")", `version("`+literal+`")`
	default:
		return ""
	}

	symbol, _ := operators.FindReverse(functionOf(comparison))
	return sides[0] + " " + symbol + " " + sides[1]
}
