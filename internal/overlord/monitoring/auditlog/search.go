package auditlog

import (
	"context"
	"regexp"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store/auditindex"
	"dominion/target"
)

const maxSearch = 256 // bytes of the text of a search

// CompileSearch checks and compiles a search of the audit log or of its jobs; nil stays nil.
func CompileSearch(ctx context.Context, tr *targets.Resolver, m *apipb.Search) (s *auditindex.Search, err error) {
	if m == nil {
		return nil, nil
	}
	operator := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(m.Operator), "operator/"), "local/")
	s = &auditindex.Search{Operator: operator, Since: time.UnixMilli(m.SinceMs)}
	if m.UntilMs != 0 {
		s.Until = time.UnixMilli(m.UntilMs)
	}
	if m.Machine != "" {
		if s.Machines, err = tr.CompileFilter(ctx, m.Machine); err != nil {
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
		return nil, call.Errorf(call.Invalid, "the value of --grep is too long; the limit is %d bytes", maxSearch)
	}
	if m.Text != "" {
		if s.Text, err = regexp.Compile("(?i)" + m.Text); err != nil {
			return nil, call.Errorf(call.Invalid, "--grep: %s", strings.Replace(err.Error(), "(?i)", "", 1))
		}
	}
	return s, nil
}
