package targets

import (
	"context"
	"regexp"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/input"
	"dominion/target"
)

const (
	maxSearch = 256     // bytes of the text of a search
	maxJudged = 1 << 14 // lists of machines whose outcome one search caches
)

// SearchOf checks and compiles a search; nil stays nil.
func (tr *Resolver) SearchOf(ctx context.Context, m *apipb.Search) (s *auditindex.Search, err error) {
	if m == nil {
		return nil, nil
	}
	s = &auditindex.Search{Operator: strings.TrimPrefix(strings.ToLower(m.Operator), "operator/"), Since: time.UnixMilli(m.SinceMs)}
	if m.UntilMs != 0 {
		s.Until = time.UnixMilli(m.UntilMs)
	}
	if m.Machine != "" {
		if s.Machines, err = tr.machineFilter(ctx, m.Machine); err != nil {
			return nil, err
		}
		s.Former = tr.Storage.FormerNames(s.Machines)
	}
	if m.Method != "" {
		glob, err := target.Glob(m.Method)
		if err != nil {
			return nil, call.Errorf(call.Invalid, "--method: %v", err)
		}
		s.Method = func(name string) bool { return glob.Match(name) || strings.HasPrefix(name, m.Method+".") }
	}
	if len(m.Text) > maxSearch {
		return nil, call.Errorf(call.Invalid, "--grep takes at most %d bytes", maxSearch)
	}
	if m.Text != "" {
		if s.Text, err = regexp.Compile("(?i)" + m.Text); err != nil {
			return nil, call.Errorf(call.Invalid, "--grep: %s", strings.Replace(err.Error(), "(?i)", "", 1))
		}
	}
	return s, nil
}

// machineFilter returns a function that reports whether a folded list has a machine of a target. A pattern
// also matches machines that were removed. A group stands for its current members.
func (tr *Resolver) machineFilter(ctx context.Context, text string) (func(folded string) bool, error) {
	if name, err := input.Name(text); err == nil {
		return func(folded string) bool { return target.Contains(folded, name) }, nil
	}
	expr, err := target.Parse(text)
	if err != nil {
		return nil, err
	}
	groups, err := tr.LookupInTree(ctx, expr.Groups())
	if err != nil {
		return nil, err
	}
	if _, err := groups.ResolvePossible(expr, nil); err != nil { // an unknown group
		return nil, err
	}
	judged := make(map[string]bool) // the same lists recur often
	return func(folded string) bool {
		fits, ok := judged[folded]
		if !ok {
			known, _ := target.Expand(folded)               // a subject that is not a list of names matches nothing
			found, _ := groups.ResolvePossible(expr, known) // the groups were checked above
			if fits = len(found.Names) > 0; len(judged) < maxJudged && len(folded) <= maxSearch {
				judged[folded] = fits
			}
		}
		return fits
	}, nil
}
