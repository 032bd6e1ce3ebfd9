package steps

import (
	"strings"
)

// probes has the methods that answer yes or no, with the condition for yes.
var probes = map[string]string{
	"agent.check_connection": "result.reached",
	"network.check":          "result.reached",
	"network.http":           "result.ok",
	"network.ping":           "result.received > 0",
	"network.resolve":        "result.found",
}

// requireProbes gives each probe of a checked plan its until, unless it has one or a later condition reads its answer.
func (p *Plan) requireProbes() (err error) {
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Until != "" || p.isReadLater(i) {
			continue
		}

		s.Until = probes[s.Call]
		if p.calls[i].until, err = p.compile(i, s.Until, true); err != nil {
			return err
		}
	}
	return nil
}

// isReadLater reports whether a condition reads a step's result. That of a cleanup does not count, because it can still
// do so after a failure, and may be waiting for one.
func (p *Plan) isReadLater(i int) bool {
	id := p.Steps[i].ID
	for k := i + 1; k < len(p.Steps) && id != ""; k++ {
		isReader := p.calls[k].when.reads("steps", id) || p.calls[k].until.reads("steps", id)
		if isReader && !p.Steps[k].Always {
			return true
		}
	}
	return false
}

// IsNegative reports whether an output is that of a probe, and says no.
func IsNegative(method string, output []byte) bool {
	condition, isProbe := probes[method]
	if !isProbe {
		return false
	}
	field, _, _ := strings.Cut(strings.TrimPrefix(condition, "result."), " ")
	value := string(membersOf(output)[field])
	return value == "false" || value == "0"
}
