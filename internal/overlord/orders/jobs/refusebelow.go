package jobs

import (
	"maps"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
)

// A sub-overlord knows a job by its machines, so the order always names the refused ones too.

// addRefusals gives an order the refusals of its machines. The caller holds Running.sending.
func (c *hopCall) addRefusals(d *fleetpb.Delegate) {
	r := c.r
	r.jm.stops.with(r.Run.Plan.ID, func(st *stop) {
		refused := slices.DeleteFunc(slices.Collect(maps.Keys(st.why)), func(m string) bool {
			return st.why[m].Code == call.Cancelled || !r.Run.Routes.Leads(m, c.hop)
		})
		d.Refused = refusalsPB(st.refusals(refused))
	})
}
