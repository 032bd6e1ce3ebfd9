package policy

import (
	"slices"

	"dominion/internal/text/nameset"
)

// And returns a policy that allows only what both allow. It has the lines and the digest of p. Bind both policies
// first. why is added to each refusal.
func (p *Policy) And(other *Policy, why string) *Policy {
	out := *p
	out.also = other
	out.why = why
	out.readsTime = p.readsTime || other.readsTime
	out.readsSites = p.readsSites || other.readsSites
	return &out
}

// narrow denies those of the machines that a second decision about them denies.
func (d Decision) narrow(second Decision, machines []string) Decision {
	first, other := nameset.Of(d.Denied...), nameset.Of(second.Denied...)
	isAllowed := func(machine string) bool { return !first.Has(machine) && !other.Has(machine) }
	out := Decision{Method: d.Method, Unmet: d.Unmet, Timing: slices.Concat(d.Timing, second.Timing), by: d.by}
	if len(d.Denied) == 0 {
		out.Unmet = second.Unmet
		out.by = second.by
	}
	out.Hosts = d.Hosts.With(second.Hosts.List()...)

	for _, machine := range machines {
		if !isAllowed(machine) {
			out.Denied = append(out.Denied, machine)
		}
	}
	for _, g := range d.Allowed {
		g.Machines = slices.DeleteFunc(slices.Clone(g.Machines), other.Has)
		if len(g.Machines) > 0 {
			out.Allowed = append(out.Allowed, g)
		}
	}

	certain := first.Without(d.Unknown).With(other.Without(second.Unknown).List()...)
	out.Unknown = d.Unknown.With(second.Unknown.List()...).Without(certain)
	out.Excluded = d.Excluded.With(second.Excluded.List()...)
	return out
}

// ListTexts returns the texts of the policies that must all allow a request. That of DenyAll is empty.
func (p *Policy) ListTexts() (texts [][]byte) {
	for ; p != nil; p = p.also {
		texts = append(texts, append([]byte{}, p.text...))
	}
	return texts
}
