package funccmd

import (
	"strings"

	"dominion/internal/cli"
)

// factOperators maps the operators of --filter to their names in a query. "<=" must precede "<".
var factOperators = []struct{ sign, name string }{{"<=", "lte"}, {">=", "gte"}, {"=", ""}, {"<", "lt"}, {">", "gt"}}

// factQuery builds the query for --filter or --filteror, or returns nil if neither was given.
//
//	runlevel<6,f9 in os    →    ["AND", [["runlevel__lt", "6"], ["os__contains", "f9"]]]
func factQuery(all, some string) (any, error) {
	text, connector := all, "AND"
	if some != "" {
		text, connector = some, "OR"
	}
	if text == "" {
		return nil, nil
	}
	items := []any{}
	for term := range strings.SplitSeq(text, ",") {
		item := factTerm(term)
		if item == nil {
			return nil, cli.Usagef("%q is not a valid condition; use NAME=VALUE (or <, >, <=, >=) or 'TEXT in NAME'",
				term)
		}
		items = append(items, item)
	}
	return []any{connector, items}, nil
}

// factTerm parses one condition, or returns nil if it is malformed.
func factTerm(term string) any {
	if words := strings.Fields(term); len(words) == 3 {
		switch words[1] {
		case "in":
			return []any{words[2] + "__contains", words[0]}
		case "ini":
			return []any{words[2] + "__icontains", words[0]}
		}
		return nil
	}
	for _, op := range factOperators {
		name, value, ok := strings.Cut(term, op.sign)
		if !ok {
			continue
		}
		if name == "" || value == "" || strings.ContainsAny(name+value, "<>= \t") {
			return nil
		}
		return []any{name + "__" + op.name, value}
	}
	return nil
}
