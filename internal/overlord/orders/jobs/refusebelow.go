package jobs

import (
	"maps"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// A sub-overlord knows a job by its machines, so the order always names the refused ones too. An older one takes
// an order for all of its machines or for none. Its whole part of the job then gives way.

// addRefusals gives an order the refusals of its machines. The caller holds Running.sending.
func (c *hopCall) addRefusals(d *fleetpb.Delegate) {
	r := c.r
	var refused []string
	r.jm.stops.with(r.Run.Plan.ID, func(st *stop) {
		refused = slices.DeleteFunc(slices.Collect(maps.Keys(st.why)), func(m string) bool {
			return st.why[m].Code == call.Cancelled || !r.Run.Routes.Leads(m, c.hop)
		})
		d.Refused = refusalsPB(st.refusals(refused))
	})
	if c.session.PeerHas(session.FeatureStop) {
		return
	}
	// Calls that were sent without waiting have started by now, and a cancellation would only cut them short.
	waits := func(m string) bool {
		return (r.Run.Plan.Wait || r.work.Kind.Interactive() || !r.Run.Pending(m)) && leadsTo(d.Reach, m)
	}
	if slices.ContainsFunc(refused, waits) {
		d.Cancel = true
		c.gaveWay.Store(true)
	}
}

// giveWay cancels the order at an older sub-overlord.
func (c *hopCall) giveWay() {
	if !c.gaveWay.Swap(true) && !c.withdrawn.Swap(true) {
		_ = c.session.Cancel(c.id, "withdrawn") // If the session has ended, the next order carries the cancellation.
	}
}

// tooOld explains to the other machines of a job why it has given way.
func (c *hopCall) tooOld() string {
	return "the order was stopped for another machine, and the version of Dominion on " + c.hop + " is too old to " +
		"stop it for a single machine"
}

// explainResults wraps take, so that the results of an order that has given way say why.
func (c *hopCall) explainResults(take func(job.HopResults)) func(job.HopResults) {
	return func(g job.HopResults) {
		if g.Code == call.Cancelled && c.gaveWay.Load() && !c.r.Run.Cancelled() {
			for k, i := range g.At {
				machine, res := c.r.Run.Plan.Machines()[i], call.Result{Code: g.Code}
				if k < len(g.Took) {
					res.Took = job.Micros(g.Took[k])
				}
				if res = c.r.explain(machine, res); res.Code != g.Code && c.r.Run.Routes.Through(machine, c.hop) {
					c.r.Run.End(machine, res)
				}
			}
			g.Detail += ": " + c.tooOld()
		}
		take(g)
	}
}

// explainError does the same for an order that had not begun at the sub-overlord.
func (c *hopCall) explainError(err error) error {
	if call.CodeOf(err) == call.Cancelled && c.gaveWay.Load() {
		return call.Errorf(call.Cancelled, "%s", c.tooOld())
	}
	return err
}
