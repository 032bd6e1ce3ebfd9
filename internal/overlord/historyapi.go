package overlord

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/policy"
	"dominion/internal/store"
	"dominion/target"
)

const (
	maxSearch = 256     // bytes of the text of a search
	maxJudged = 1 << 14 // lists of machines whose outcome one search remembers
)

// searchOf checks a search; nil stays nil.
func (o *Overlord) searchOf(ctx context.Context, m *apipb.Search) (s *store.Search, err error) {
	if m == nil {
		return nil, nil
	}
	s = &store.Search{Operator: strings.TrimPrefix(strings.ToLower(m.Operator), "operator/"), Since: time.UnixMilli(m.SinceMs)}
	if m.Machine != "" {
		if s.Machines, err = o.machineFilter(ctx, m.Machine); err != nil {
			return nil, err
		}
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

// machineFilter returns a function that reports whether a folded list has a machine of a target.
// A pattern also matches machines that were removed. A group means its present members.
func (o *Overlord) machineFilter(ctx context.Context, text string) (func(folded string) bool, error) {
	if name, err := call.ParseName(text); err == nil {
		return func(folded string) bool { return target.Contains(folded, name) }, nil
	}
	expr, err := target.Parse(text)
	if err != nil {
		return nil, err
	}
	groups, err := o.groups(ctx, expr.Groups())
	if err != nil {
		return nil, err
	}
	env := target.Env{Group: groups.get}
	if _, err := expr.Resolve(env); err != nil { // names a group that is not there
		return nil, err
	}
	judged := make(map[string]bool) // a search meets the same lists again and again
	return func(folded string) bool {
		fits, ok := judged[folded]
		if !ok {
			env.Known, _ = target.Expand(folded) // a subject that is no list of names has no machine
			found, _ := expr.Resolve(env)        // its groups are there
			if fits = len(found.Names) > 0; len(judged) < maxJudged && len(folded) <= maxSearch {
				judged[folded] = fits
			}
		}
		return fits
	}, nil
}

// historyAPI serves dominion.v1.HistoryService.
type historyAPI struct{ o *Overlord }

// Redact implements HistoryServiceHandler.
func (a historyAPI) Redact(ctx context.Context, r *connect.Request[apipb.RedactRequest]) (*connect.Response[apipb.RedactResponse], error) {
	c, err := a.o.admit(ctx, policy.AuditRedact, strconv.FormatUint(r.Msg.Record, 10))
	if err != nil {
		return nil, err
	}
	err = a.o.storage.db.Update(ctx, func(tx *store.Tx) error { return tx.Redact(ctx, c.actor(), int64(r.Msg.Record)) })
	return connect.NewResponse(&apipb.RedactResponse{}), err
}

// LateResults implements HistoryServiceHandler.
func (a historyAPI) LateResults(ctx context.Context, r *connect.Request[apipb.LateResultsRequest], out *connect.ServerStream[apipb.ResultGroup]) error {
	j, err := fleetAPI(a).oneJob(ctx, r.Msg.Job)
	if err != nil {
		return err
	}
	a.o.collectBelow(ctx, j)
	for g, err := range a.o.storage.db.LateResults(ctx, j.ID) {
		if err == nil {
			err = out.Send(storedPB(g))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
