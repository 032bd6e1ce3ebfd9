package templates

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// Labels are strings, and variables keep their spelling. So a single value takes the type that its use needs.

// spelled is a fraction or a bool that prints as it was typed, such as 1.10 or False.
type spelled string

var spelledShape = lazyregexp.New(`^(?:-?(?:0|[1-9][0-9]*)\.[0-9]+|True|False|TRUE|FALSE)$`)

// MarshalJSON implements json.Marshaler.
func (s spelled) MarshalJSON() ([]byte, error) { return []byte(strings.ToLower(string(s))), nil }

// MarshalYAML implements yaml.Marshaler.
func (s spelled) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: string(s)}, nil
}

// parseScalar returns a value that prints as the text does. So 0644 and no stay strings.
func parseScalar(text string) any {
	if n, err := strconv.Atoi(text); err == nil && strconv.Itoa(n) == text {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	if spelledShape().MatchString(text) {
		return spelled(text)
	}
	return text
}

// readCondition returns false for the words that mean no, and any other value as it is.
func readCondition(v any) (any, error) {
	switch v.(type) {
	case string, spelled:
		if isYes, err := input.Bool(fmt.Sprint(v)); err == nil && !isYes {
			return false, nil
		}
	}
	return checkUsable(v)
}

func isBool(v any) bool {
	if s, isSpelled := v.(spelled); isSpelled {
		return !strings.Contains(string(s), ".")
	}
	_, is := v.(bool)
	return is
}

func isNumber(v any) bool {
	switch v.(type) {
	case int, float64:
		return true
	}
	return false
}

// isEqual compares as bools or as numbers if one value is such, and otherwise as text.
func isEqual(a, b any) (bool, error) {
	words, err := formatList([]any{a, b})
	if err != nil {
		return false, err
	}

	switch {
	case isBool(a) || isBool(b):
		x, errX := input.Bool(words[0])
		y, errY := input.Bool(words[1])
		return errX == nil && errY == nil && x == y, nil
	case isNumber(a) || isNumber(b):
		x, errX := input.Number(words[0])
		y, errY := input.Number(words[1])
		return errX == nil && errY == nil && x == y, nil
	}
	return words[0] == words[1], nil
}

func differs(a, b any) (bool, error) {
	isSame, err := isEqual(a, b)
	return !isSame, err
}

// equalsAny is the function eq.
func equalsAny(v, other any, more ...any) (bool, error) { return hasValue(v, append(more, other)) }

// hasValue is the function has.
func hasValue(v, list any) (bool, error) {
	values := reflect.ValueOf(list)
	if values.Kind() != reflect.Slice {
		return false, errors.New("expected a list")
	}
	for _, entry := range values.Seq2() {
		if isSame, err := isEqual(v, entry.Interface()); isSame || err != nil {
			return isSame, err
		}
	}
	return false, nil
}

// compareBy returns a function such as lt. It compares as numbers what looks like numbers.
func compareBy(holds func(order int) bool) func(a, b any) (bool, error) {
	return func(a, b any) (bool, error) {
		words, err := formatList([]any{a, b})
		if err != nil {
			return false, err
		}
		x, errX := input.Number(words[0])
		y, errY := input.Number(words[1])
		if (errX == nil) != (errY == nil) {
			return false, cmp.Or(errX, errY)
		}
		if errX != nil {
			return holds(strings.Compare(words[0], words[1])), nil
		}
		return holds(cmp.Compare(x, y)), nil
	}
}

// formatValues is printf. Package fmt would write its complaints into the file.
func formatValues(format string, values ...any) (string, error) {
	words, err := formatList(values)
	if err != nil {
		return "", err
	}
	args := make([]any, len(words))
	for i, word := range words {
		args[i] = operand{text: word, err: &err}
	}

	const complaint = "%!"
	text := fmt.Sprintf(format, args...)
	if strings.Contains(text, complaint) && !strings.Contains(format+strings.Join(words, ""), complaint) {
		return "", fmt.Errorf("the values do not fit the format %q", format)
	}
	return text, err
}

// operand is an argument of printf.
type operand struct {
	text string
	err  *error
}

// Format implements fmt.Formatter.
func (o operand) Format(out fmt.State, verb rune) {
	var value any = o.text
	var err error
	switch verb {
	case 'd', 'x', 'X', 'o', 'b':
		value, err = input.Whole(o.text)
	case 'f', 'e', 'g':
		value, err = input.Number(o.text)
	case 't':
		value, err = input.Bool(o.text)
	}
	if verb == 'o' && strings.HasPrefix(o.text, "0") { // A mode such as 0644 is octal already.
		value, err = strconv.ParseInt(o.text, 0, 64)
	}
	*o.err = cmp.Or(*o.err, err)
	fmt.Fprintf(out, fmt.FormatString(out, verb), value)
}

// calculate returns a function that combines numbers, or strings of decimal numbers, from left to right.
func calculate(combine func(x, y float64) float64) func(first, second any, more ...any) (any, error) {
	return func(first, second any, more ...any) (any, error) {
		words, err := formatList(append([]any{first, second}, more...))
		if err != nil {
			return nil, err
		}

		var result float64
		for i, word := range words {
			n, err := input.Number(word)
			if err != nil {
				return nil, err
			}
			if i > 0 {
				n = combine(result, n)
			}
			result = n
		}
		return roundResult(result)
	}
}

// roundResult removes the errors of binary fractions, and returns an int for a whole number.
func roundResult(n float64) (any, error) {
	if math.IsNaN(n) || math.Abs(n) >= 1<<53 {
		return nil, errors.New("the result is too large, or a divisor is zero")
	}
	if n != math.Trunc(n) {
		n, _ = strconv.ParseFloat(strconv.FormatFloat(n, 'g', 15, 64), 64) // It has just been formatted.
	}
	if n == math.Trunc(n) {
		return int(n), nil
	}
	return n, nil
}
