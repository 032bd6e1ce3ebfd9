package templates

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/go-sprout/sprout/registry/checksum"
	"github.com/go-sprout/sprout/registry/encoding"
	"github.com/go-sprout/sprout/registry/network"
	"github.com/go-sprout/sprout/registry/regex"
	lists "github.com/go-sprout/sprout/registry/slices"
	texts "github.com/go-sprout/sprout/registry/strings"

	"dominion/internal/text/phrase"
)

// listFunctions returns the functions of a template, under the names that Helm has made usual. None reads the
// environment, the clock or chance, or changes its arguments. The library's own versions of the others would turn a
// missing value, false, or a number with a leading zero into a wrong result.
func listFunctions() template.FuncMap {
	text, list, code := texts.NewRegistry(), lists.NewRegistry(), encoding.NewRegistry()
	functions := template.FuncMap{
		"machines": func(string) any { return nil }, // Set.Render replaces it.
		"default":  chooseDefault, "index": lookUpKeys, "hasKey": hasKey, "keys": listKeys, "not": negate,
		"fail": func(reason string) (any, error) { return nil, refuse("%s", reason) },

		"printf": formatValues, "print": takeTexts(fmt.Sprint), "println": takeTexts(fmt.Sprintln),
		"quote": takeTexts(text.Quote), "toString": takeTexts(fmt.Sprint),
		"html": takeTexts(template.HTMLEscaper), "js": takeTexts(template.JSEscaper),
		"urlquery": takeTexts(template.URLQueryEscaper),

		"eq": equalsAny, "ne": differs,
		"lt": compareBy(func(order int) bool { return order < 0 }),
		"le": compareBy(func(order int) bool { return order <= 0 }),
		"gt": compareBy(func(order int) bool { return order > 0 }),
		"ge": compareBy(func(order int) bool { return order >= 0 }),

		"list": list.List, "first": list.First, "last": list.Last, "has": hasValue, "uniq": list.Uniq,
		"join": joinList, "sortAlpha": sortList,
		"append": func(to, v any) (any, error) { return list.Append(v, to) },

		"toJson": code.ToRawJSON, "toPrettyJson": code.ToPrettyJSON, "toYaml": code.ToYAML,

		"int": func(v any) (any, error) { return calculate(func(x, _ float64) float64 { return math.Trunc(x) })(v, 0) },
		"add": calculate(func(x, y float64) float64 { return x + y }),
		"sub": calculate(func(x, y float64) float64 { return x - y }),
		"mul": calculate(func(x, y float64) float64 { return x * y }),
		"div": calculate(func(x, y float64) float64 { return math.Trunc(x / y) }),
		"mod": calculate(math.Mod), "min": calculate(math.Min), "max": calculate(math.Max),
	}

	patterns := regex.NewRegistry()
	for name, f := range map[string]any{
		"upper": text.ToUpper, "lower": text.ToLower, "trim": text.Trim, "replace": text.Replace,
		"trimPrefix": text.TrimPrefix, "trimSuffix": text.TrimSuffix, "hasPrefix": text.HasPrefix,
		"hasSuffix": text.HasSuffix, "contains": text.Contains, "indent": text.Indent, "nindent": text.Nindent,
		"regexMatch": patterns.RegexMatch, "regexFind": patterns.RegexFind, "regexReplaceAll": patterns.RegexReplaceAll,
		"splitList": list.SplitList, "b64enc": code.Base64Encode, "b64dec": code.Base64Decode,
		"sha256sum": checksum.NewRegistry().SHA256Sum, "cidrContains": network.NewRegistry().CIDRContains,
	} {
		functions[name] = convertArguments(reflect.ValueOf(f))
	}
	return functions
}

// convertArguments lets a function of strings and ints take any single values. Its second result may be an error.
func convertArguments(f reflect.Value) func(...any) (any, error) {
	return func(values ...any) (any, error) {
		words, err := formatList(values)
		if err != nil {
			return nil, err
		}
		if want := f.Type().NumIn(); len(words) != want {
			return nil, fmt.Errorf("expected %s, but got %d", phrase.Plural(want, "argument"), len(words))
		}

		args := make([]reflect.Value, len(words))
		for i, word := range words {
			args[i] = reflect.ValueOf(word)
			if f.Type().In(i).Kind() == reflect.Int {
				n, err := strconv.ParseUint(word, 10, 10)
				if err != nil {
					return nil, fmt.Errorf("argument %d must be a number up to 1023", i+1)
				}
				args[i] = reflect.ValueOf(int(n))
			}
		}
		results := f.Call(args)
		err, _ = results[len(results)-1].Interface().(error)
		return results[0].Interface(), err
	}
}

// chooseDefault keeps false, 0 and the empty string, which somebody has chosen.
func chooseDefault(fallback, v any) any {
	if v == nil {
		return fallback
	}
	return v
}

func hasKey(from any, key string) (bool, error) {
	v, err := dropMissing(lookUpKeys(from, key))
	return v != nil, err
}

func listKeys(mapping map[string]any) []string { return slices.Sorted(maps.Keys(mapping)) }

func negate(v any) (bool, error) {
	v, err := readCondition(v)
	isTrue, _ := template.IsTrue(v) // Every value has a truth.
	return !isTrue, err
}

// formatList returns the text of each value of a list.
func formatList(list any) ([]string, error) {
	values := reflect.ValueOf(list)
	if values.Kind() != reflect.Slice {
		return nil, errors.New("expected a list")
	}

	words := make([]string, values.Len())
	for i := range words {
		var err error
		if words[i], err = formatValue(values.Index(i).Interface(), ""); err != nil {
			return nil, err
		}
	}
	return words, nil
}

func joinList(separator string, list any) (string, error) {
	words, err := formatList(list)
	return strings.Join(words, separator), err
}

func sortList(list any) ([]string, error) {
	words, err := formatList(list)
	slices.Sort(words)
	return words, err
}

// takeTexts keeps lists and refused values from a function that would print anything.
func takeTexts(format func(...any) string) func(...any) (string, error) {
	return func(values ...any) (string, error) {
		if _, err := formatList(values); err != nil {
			return "", err
		}
		return format(values...), nil
	}
}
