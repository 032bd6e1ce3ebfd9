package job

import (
	"time"

	"dominion/call"
)

// ErrHeld is what a wire returns for a timed order that it sends only at its time.
var ErrHeld = call.Errorf(call.Unavailable, "the overlord holds the order until its time")

// NextLook returns when to look again whether a timed order is due. The clock may be set meanwhile.
func (p *Plan) NextLook() time.Time {
	now := time.Now()
	return now.Add(min(p.Order.NotBefore.Sub(now), time.Minute))
}
