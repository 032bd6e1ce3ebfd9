package answer

import (
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
)

const maxCause = 32 // bytes

// FindCause returns the cause of a group of results. An overlord that does not say whether they ran has stored it in
// their detail.
func FindCause(g *apipb.ResultGroup) call.Cause {
	if g.GetRan() != "" {
		return call.Cause(truncate.Line(g.GetCause(), maxCause))
	}

	res := call.Result{Code: call.Code(g.GetCode()), Detail: g.GetDetail()}
	if slices.ContainsFunc(g.GetTookUs(), func(us uint64) bool { return us > 0 }) {
		res.Took = time.Microsecond
	}
	return errtext.ReadCause(res)
}
