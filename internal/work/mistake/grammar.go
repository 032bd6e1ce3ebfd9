package mistake

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// maxDoubtedTerms bounds the terms of a target that cost requests to the overlord.
const maxDoubtedTerms = 16

// digitClass matches a class of characters that looks like one number.
var digitClass = lazyregexp.New(`\[(\d{2,})\]`)

// nameFinder returns the sorted names of the known machines that a target matches.
type nameFinder func(expr string) []string

// checkGrammar reports valid targets whose grammar probably means other machines than their author thinks. It calls
// find only for terms of a doubtful form.
func checkGrammar(ctx context.Context, find nameFinder, exprs ...string) {
	for _, expr := range exprs {
		Report(ctx, findNumberAsClass(expr, find)...)
		Report(ctx, findListAfterNot(expr, find)...)
	}
}

func containsAll(sorted, names []string) bool {
	for _, name := range names {
		if _, found := slices.BinarySearch(sorted, name); !found {
			return false
		}
	}
	return true
}

// findNumberAsClass finds a term such as web[10], which means web0 and web1, in a fleet that has web10.
func findNumberAsClass(expr string, find nameFinder) (texts []string) {
	if !strings.Contains(expr, "[") || !digitClass().MatchString(expr) {
		return nil
	}

	doubted := 0
	for _, match := range partOfTarget().FindAllStringSubmatch(expr, -1) {
		term := strings.TrimSpace(match[2])
		number := digitClass().ReplaceAllString(term, "$1")
		if number == term || doubted == maxDoubtedTerms {
			continue
		}
		doubted++

		meant := find(number)
		if len(meant) == 0 || containsAll(find(term), meant) {
			continue
		}
		digits := digitClass().ReplaceAllStringFunc(term, func(class string) string {
			return "[" + strings.Join(strings.Split(strings.Trim(class, "[]"), ""), ",") + "]"
		})
		const text = "%s matches each digit separately, so it does not match %s; use '%s', or '%s' for the separate " +
			"digits"
		texts = append(texts, fmt.Sprintf(text, term, number, number, digits))
	}
	return texts
}

// findListAfterNot finds a target such as *!db1,db2. Operators apply from left to right, so db2 is added and not left
// out. A term that adds a machine may be meant so, and is no mistake.
func findListAfterNot(expr string, find nameFinder) []string {
	if !strings.Contains(expr, "!") {
		return nil
	}

	var kept, before []string
	fixed := []byte(expr)
	followsNot := false
	for _, at := range partOfTarget().FindAllStringSubmatchIndex(expr, -1) {
		operator, term := expr[at[2]:at[3]], strings.TrimSpace(expr[at[4]:at[5]])
		if operator != "," && operator != ";" {
			followsNot, before = operator == "!", nil
			continue
		}
		if !followsNot {
			continue
		}

		if len(kept) < maxDoubtedTerms {
			if before == nil {
				before = find(expr[:at[0]])
			}
			names := find(term)
			followsNot = len(names) > 0 && containsAll(before, names)
		}
		if followsNot {
			kept = append(kept, term)
			fixed[at[0]] = '!'
		}
	}

	if len(kept) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s includes %s, because ! applies only up to the next comma; use '%s'",
		expr, strings.Join(kept, ","), fixed)}
}
