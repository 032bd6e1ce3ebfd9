package steps

import (
	"slices"
	"strings"

	"dominion/internal/sys/turn"
	"dominion/internal/work/builtin"
	"dominion/internal/work/printed"
	"dominion/internal/work/setting"
	"dominion/module"
)

// ListItems returns what a call or a list can change, for [MayShareItem]. Each item is a module, and then the file,
// unit, account or package, if the arguments name one. It returns nil if the call can change anything.
func ListItems(method string, args []byte) []string {
	calls := []Step{{Call: method, With: args}}
	if list, err := Parse(args); method == Method && err == nil {
		calls = list.Steps
	}

	var items []string
	for _, c := range calls {
		schema, isBuiltIn := builtin.Find(c.Call)
		area, _, _ := strings.Cut(strings.Replace(c.Call, "copy.", "file.", 1), ".")
		settings := setting.List(c.Call, c.With)
		switch {
		case !isBuiltIn, printed.IsCommand(c.Call), area == "func", c.Call == Method:
			return nil
		case len(settings) == 0 && schema.Effect != module.Read:
			items = append(items, area)
		}
		for _, s := range settings {
			items = append(items, area+" "+nameSubject(s.Item))
		}
	}
	return items
}

// nameSubject returns the path or the name at the end of a setting's item.
func nameSubject(item string) string {
	if _, path, hasPath := strings.Cut(item, " /"); hasPath {
		return "/" + path
	}
	return item[strings.LastIndexByte(item, ' ')+1:]
}

// MayShareItem reports whether two results of [ListItems] may have an item in common.
func MayShareItem(some, others []string) bool {
	if len(some) == 0 || len(others) == 0 {
		return true
	}
	return slices.ContainsFunc(some, func(item string) bool {
		area, subject, _ := strings.Cut(item, " ")
		return slices.ContainsFunc(others, func(other string) bool {
			otherArea, otherSubject, _ := strings.Cut(other, " ")
			isAny := subject == "" || otherSubject == ""
			overlaps := turn.IsWithin(subject, otherSubject) || turn.IsWithin(otherSubject, subject)
			return area == otherArea && (isAny || overlaps)
		})
	})
}
