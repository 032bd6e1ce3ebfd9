package targets

import (
	"context"

	"dominion/internal/text/input"
	"dominion/target"
)

const (
	maxJudgedText = 256     // bytes of a list whose outcome is cached
	maxJudged     = 1 << 14 // lists of machines whose outcome one search caches
)

// CompileFilter returns a function that reports whether a folded list has a machine of a target. A pattern
// also matches machines that were removed. A group stands for its current members.
func (tr *Resolver) CompileFilter(ctx context.Context, text string) (func(folded string) bool, error) {
	if name, err := input.Name(text); err == nil {
		return func(folded string) bool { return target.Contains(folded, name) }, nil
	}
	expr, err := target.Parse(text)
	if err != nil {
		return nil, err
	}
	groups, err := tr.FindGroups(ctx, GroupQuery{Names: expr.Groups(), Freshness: ByAsking})
	if err != nil {
		return nil, err
	}
	if _, err := groups.Resolve(expr, nil); err != nil { // an unknown group
		return nil, err
	}
	judged := make(map[string]bool) // the same lists recur often
	return func(folded string) bool {
		fits, ok := judged[folded]
		if !ok {
			known, _ := target.Expand(folded)       // a subject that is not a list of names matches nothing
			found, _ := groups.Resolve(expr, known) // the groups were checked above
			if fits = found.ListPossible().Len() > 0; len(judged) < maxJudged && len(folded) <= maxJudgedText {
				judged[folded] = fits
			}
		}
		return fits
	}, nil
}
