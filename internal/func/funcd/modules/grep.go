package modules

import (
	"fmt"
	"strings"
)

// grepped builds the answer of a module's grep: the items that contain word, ignoring case, keyed by the
// method that returns them. Methods without a match are omitted.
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
