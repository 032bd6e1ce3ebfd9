package modules

import (
	"fmt"
	"strings"
)

// grepped returns the answer of a module's grep: the items in which the word is, whatever
// its case, under the name of the method that gives them; nothing when there are none.
func grepped(word, module string, lists map[string][]any) map[string]any {
	word = strings.ToLower(strings.TrimSpace(word))
	out := map[string]any{}
	for method, items := range lists {
		var hits []any
		for _, item := range items {
			if strings.Contains(strings.ToLower(fmt.Sprint(item)), word) {
				hits = append(hits, item)
			}
		}
		if len(hits) > 0 {
			out["func.minion.modules."+module+"."+method] = hits
		}
	}
	return out
}
