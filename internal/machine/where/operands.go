package where

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"

	"dominion/internal/text/lazyregexp"
)

var (
	mapKeyType    = lazyregexp.New(`map\([^,]*, `)
	objectType    = lazyregexp.New(`/[^()]*`)
	numberOrTruth = lazyregexp.New(`^(-?[0-9]+(\.[0-9]+)?|true|false)$`)
)

// splitTypes returns the operands' types in a signature of CEL, such as (int, bool) or string.(int).
func splitTypes(signature string) []string {
	signature = mapKeyType().ReplaceAllString(signature, "map(")
	signature = strings.Replace(signature, ".(", ", ", 1)
	return strings.Split(strings.TrimSuffix(strings.TrimPrefix(signature, "("), ")"), ", ")
}

var typeWords = map[string]string{
	"string": "a string", "int": "an integer", "uint": "an integer", "double": "a decimal number",
	"bool": "true or false", "list": "a list", "map": "a map", "timestamp": "a time", "duration": "a duration",
	"null": "no value", "bytes": "binary data",
}

// describeType translates the name of one of CEL's types.
func describeType(name string) string {
	if strings.HasPrefix(name, "/") {
		return "an object"
	}
	name, _, _ = strings.Cut(name, "(")
	return cmp.Or(typeWords[name], "a value of unknown type")
}

func (c *compiler) diagnoseNonBoolean(text, kind string) *diagnosis {
	return &diagnosis{
		problem: fmt.Sprintf("%.60s is %s, not true or false", text, describeType(kind)),
		advice:  "compare it with a value; " + c.words.showExample(),
	}
}

// diagnoseOperands describes a call whose operands have the wrong types.
func (c *compiler) diagnoseOperands(call ast.NavigableExpr, kinds []string) *diagnosis {
	function, operands := functionOf(call), operandsOf(call)
	isComparison := accepted[function] != nil
	if len(kinds) < len(operands) {
		return c.diagnoseRareMessage("")
	}

	var described, replacements []string
	for i, operand := range operands {
		if o := c.findObject(kinds[i]); o != nil && isComparison {
			return diagnoseObject(call, operand, o, kinds[i])
		}
		described = append(described, fmt.Sprintf("%.60s (%s)", formatNode(operand), describeType(kinds[i])))
		if len(operands) == 2 {
			replacements = append(replacements, c.convertOperand(call, i, kinds)...)
		}
	}

	name := function + "()"
	if symbol, isOperator := operators.FindReverse(function); isOperator {
		name = strconv.Quote(cmp.Or(symbol, strings.ReplaceAll(function, "_", "")))
	}
	d := &diagnosis{
		problem: fmt.Sprintf("cannot apply %s to %.200s", name, cmp.Or(strings.Join(described, " and "), "nothing")),
		advice:  c.words.showExample(),
		guesses: replaceNode(call, replacements),
	}
	if isComparison {
		d.advice = "compare values of the same type"
	}
	return d
}

// diagnoseSelection describes a field of a value that has none. kind is the type of that value.
func (c *compiler) diagnoseSelection(node ast.NavigableExpr, kind string) *diagnosis {
	above, _ := node.Parent() // It is nil for the root.
	if o := c.findObject(kind); o != nil && accepted[functionOf(above)] != nil {
		return diagnoseObject(above, node, o, kind)
	}

	selection := node.AsSelect()
	return &diagnosis{
		problem: fmt.Sprintf("%.60s is %s, and has no field %.60q",
			formatNode(selection.Operand()), describeType(kind), selection.FieldName()),
		advice: c.words.showExample(),
	}
}

// findObject returns the object with fields that a type is or contains, or nil.
func (c *compiler) findObject(kind string) *object {
	if o := c.objects[objectType().FindString(kind)]; o != nil && len(o.order) > 0 {
		return o
	}
	return nil
}

// diagnoseObject describes the comparison of an object, or of a list or map of objects, and guesses the field.
func diagnoseObject(comparison ast.NavigableExpr, operand ast.Expr, o *object, kind string) *diagnosis {
	subject := formatNode(operand)
	var fields []string
	// In disk.percent, CEL takes the field for the key of an entry.
	whole := strings.TrimPrefix(o.path, ".")
	skipsEntry := operand.Kind() == ast.SelectKind && formatNode(operand.AsSelect().Operand()) == whole
	if skipsEntry {
		subject = whole
		fields = []string{operand.AsSelect().FieldName()}
	}

	d := &diagnosis{advice: "test the entries with exists()"}
	owner := "each of its entries"
	element := "x"
	form := subject + ".exists(x, TEST)"
	switch {
	case strings.HasPrefix(kind, "list("): // Any field would be a wild guess.
	case strings.HasPrefix(kind, "map("), skipsEntry:
		element = subject + "[x]"
		fields = append(fields, o.order...)
	default:
		owner = "it"
		element = subject
		form = "TEST"
		fields = o.order
		d.advice = "compare one of them"
	}

	var replacements []string
	for _, name := range fields {
		test := formatWith(comparison, operand, element+"."+name)
		replacements = append(replacements, strings.Replace(form, "TEST", test, 1))
	}
	d.problem = fmt.Sprintf("%.60s is not a single value: %s has the fields %s",
		subject, owner, strings.Join(o.order, ", "))
	d.guesses = replaceNode(comparison, replacements)
	return d
}

// convertOperand returns the forms of a call in which the operand i may fit the other one.
func (c *compiler) convertOperand(call ast.Expr, i int, kinds []string) []string {
	function := functionOf(call)
	operand, other := operandsOf(call)[i], operandsOf(call)[1-i]
	value, literal := formatNode(operand), literalText(operand)
	isEquality := function == operators.Equals || function == operators.NotEquals
	conversion := findConversion(other)
	with := func(replacement string) []string { return []string{formatWith(call, operand, replacement)} }

	switch {
	case strings.HasPrefix(kinds[i], "list(") && function == operators.NotEquals:
		return []string{"!(" + formatNode(other) + " in " + value + ")"}
	case strings.HasPrefix(kinds[i], "list(") && (isEquality || function == "contains"):
		return []string{formatNode(other) + " in " + value}
	case strings.HasPrefix(kinds[i], "/") && function == operators.Index:
		return []string{value + "." + literalText(other)}
	case kinds[1-i] == "double" && findConversion(operand) == "int":
		return with(value + ".0")
	case kinds[1-i] == "double" && kinds[i] == "int":
		return with("double(" + value + ")")
	case kinds[i] != "string":
		return nil
	case kinds[1-i] == "timestamp":
		return slices.Concat(with("timestamp("+value+")"), with(`timestamp("`+literal+`T00:00:00Z")`))
	case kinds[1-i] == "duration":
		return with("duration(" + value + ")")
	case numberOrTruth().MatchString(literal):
		return with(literal)
	case operand.Kind() == ast.LiteralKind, conversion == "", conversion == "string":
		return nil
	}

	// The operand is a string, and the other one spells out a number. Parsing has dropped the last zero of 6.10.
	number := formatNode(other)
	if conversion == "double" {
		number = cmp.Or(regexp.MustCompile(regexp.QuoteMeta(number)+"0*").FindString(c.typed), number)
	}
	symbol, _ := operators.FindReverse(function)
	var sides [2]string
	switch value = formatTrimmed(operand); {
	case isEquality:
		sides[i], sides[1-i] = value, strconv.Quote(number)
	case isOrdering(function) && versionName().MatchString(value):
		sides[i], sides[1-i] = "version("+value+")", "version("+strconv.Quote(number)+")"
	case symbol != "": // Quotes would lead to the mistake of FindTextOrderings.
		return with(conversion + "(" + value + ")")
	default:
		return nil
	}
	return []string{sides[0] + " " + symbol + " " + sides[1]}
}
