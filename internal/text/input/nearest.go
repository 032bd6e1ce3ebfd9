package input

import (
	"cmp"
	"slices"
	"strings"
)

const (
	mostNear  = 4
	shortWord = 6
)

// Nearest returns the names that the user may have meant, the likeliest first.
func Nearest(name string, names []string) []string {
	if len(name) > maxValue {
		return nil
	}
	type scored struct {
		name  string
		score int
	}
	var found []scored
	low := strings.ToLower(name)
	for _, n := range names {
		d := distance(low, n)
		switch {
		case strings.Contains(n, low) && len(low) > 1, strings.Contains(low, n) && len(n) > 2, strings.HasPrefix(low, n):
			d = min(d, 1+abs(len(n)-len(low))/4)
		case commonPrefix(low, n) >= 4:
			d = min(d, 3)
		case d > 1 && len(low) <= shortWord && commonPrefix(low, n) == 0:
			continue // It is another word, as roster is for master.
		}
		if d <= max(2, len(low)/3) {
			found = append(found, scored{n, d})
		}
	}
	slices.SortStableFunc(found, func(a, b scored) int { return cmp.Compare(a.score, b.score) })
	var out []string
	for _, f := range found[:min(len(found), mostNear)] {
		out = append(out, f.name)
	}
	return out
}

func abs(n int) int { return max(n, -n) }

func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// distance returns the edit distance from a to b: the number of insertions, deletions, substitutions and
// swaps of neighbours (optimal string alignment).
func distance(a, b string) int {
	before, row := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		next := make([]int, len(b)+1)
		next[0] = i
		for j := 1; j <= len(b); j++ {
			change := 1
			if a[i-1] == b[j-1] {
				change = 0
			}
			next[j] = min(row[j]+1, next[j-1]+1, row[j-1]+change)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				next[j] = min(next[j], before[j-2]+1)
			}
		}
		before, row = row, next
	}
	return row[len(b)]
}

// ourKeys translates the keys of other tools. Of several translations, the first known one applies.
var ourKeys = map[string]string{
	"when": "if", "register": "id", "args": "with", "shell": "run", "command": "run", "cmd": "run",
	"ignore_errors": "may_fail", "retries": "retry", "dest": "to",
	"master": "overlords parent", "server": "overlords", "port": "overlords listen",
}

// Hint returns the advice for an unknown key: the nearest known one, and all of them.
func Hint(key string, known []string) string {
	hint := "the keys are " + strings.Join(known, ", ")
	isUnknown := func(ours string) bool { return !slices.Contains(known, ours) }
	near := slices.DeleteFunc(strings.Fields(ourKeys[key]), isUnknown)
	near = append(near, Nearest(key, known)...)
	if len(near) > 0 {
		hint = "did you mean " + near[0] + "? If not, " + hint
	}
	if what := Pasted(key); what != "" {
		hint = "it contains " + what + "; " + hint
	}
	return hint
}
