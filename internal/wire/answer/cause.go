package answer

import (
	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/truncate"
)

const maxCause = 32 // bytes

// FindCause returns the cause of a group of results.
func FindCause(g *apipb.ResultGroup) call.Cause {
	return call.Cause(truncate.Line(g.GetCause(), maxCause))
}
