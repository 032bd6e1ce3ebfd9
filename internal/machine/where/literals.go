package where

import (
	"fmt"
	"strings"

	"dominion/call"
)

// ListSparedNames returns the machines that a condition leaves out by their names, as name != "web2" does.
func ListSparedNames(condition string) (names []string) {
	if !strings.Contains(condition, "name") {
		return nil
	}
	for _, n := range listNodes(condition) {
		if strings.Join(pathOf(n), ".") != "name" || !isNegated(n) {
			continue
		}
		for _, literal := range findComparedLiterals(n) {
			text, _ := literal.(string) // The checker refuses another type.
			if name, err := call.ParseName(text); err == nil {
				names = append(names, name)
			}
		}
	}
	return names
}

// FindImpossibleValues describes each likely mistake of comparing a built-in value with a text that it never has.
func FindImpossibleValues(condition string) (mistakes []string) {
	for _, n := range listNodes(condition) {
		value := strings.Join(pathOf(n), ".")
		if value != "name" && value != "facts.os" && value != "facts.architecture" {
			continue
		}
		for _, literal := range findComparedLiterals(n) {
			typed, _ := literal.(string) // The checker refuses another type.
			meant := strings.ToLower(typed)
			if value == "facts.architecture" {
				meant = strings.NewReplacer("amd64", "x86_64", "arm64", "aarch64").Replace(meant)
			}
			if meant != typed && typed != "openEuler" { // Its os-release breaks the rule of lower case.
				mistakes = append(mistakes, fmt.Sprintf("%s is never %q; use %q", value, typed, meant))
			}
		}
	}
	return mistakes
}
