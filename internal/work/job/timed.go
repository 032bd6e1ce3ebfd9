package job

import (
	"time"

	"dominion/call"
)

// ErrHeld is the error of a wire that holds a timed order back until it is due.
var ErrHeld = call.Errorf(call.Unavailable, "the overlord is holding the order until it is due")

// NextLook returns when to check whether a timed order is due: within a minute, as the clock may jump.
func (p *Plan) NextLook() time.Time {
	now := time.Now()
	return now.Add(min(p.Order.NotBefore.Sub(now), time.Minute))
}
