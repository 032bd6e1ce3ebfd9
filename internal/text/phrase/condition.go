package phrase

import "strings"

// ConditionData names what a machine may lack if a condition cannot be decided for it.
func ConditionData(condition string) string {
	other := "facts"
	if strings.Contains(condition, "labels") {
		other = "labels or facts"
	}
	if strings.Contains(condition, "int(") {
		other += " with whole numbers (for 10.0, use double)"
	}
	switch {
	case !ReadsInventory(condition):
		return other
	case other == "facts" && !strings.Contains(condition, "facts"):
		return "inventory data"
	}
	return "inventory data or " + other
}

// ReadsInventory reports whether a condition asks about packages.
func ReadsInventory(condition string) bool {
	return strings.Contains(condition, "pkg(") || strings.Contains(condition, "source(")
}
