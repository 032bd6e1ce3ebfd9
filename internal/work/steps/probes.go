package steps

import "slices"

// probes has the methods that answer yes or no, with the condition for yes.
var probes = map[string]string{
	"agent.check_connection": "result.reached",
	"network.check":          "result.reached",
	"network.ping":           "result.received > 0",
	"network.resolve":        "result.found",
}

// requireProbes gives each probe of a checked plan its until, unless it has one or a later condition reads its answer.
func (p *Plan) requireProbes() (err error) {
	for i := range p.Steps {
		s := &p.Steps[i]
		readsAnswer := func(c plannedCall) bool { return c.when.reads("steps", s.ID) || c.until.reads("steps", s.ID) }
		isRead := s.ID != "" && slices.ContainsFunc(p.calls[i+1:], readsAnswer)
		if s.Until != "" || isRead {
			continue
		}

		s.Until = probes[s.Call]
		if p.calls[i].until, err = p.compile(i, s.Until, true); err != nil {
			return err
		}
	}
	return nil
}
