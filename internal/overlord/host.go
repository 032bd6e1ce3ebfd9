package overlord

import (
	"context"
	"maps"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/minion"
	"dominion/internal/pki"
	"dominion/internal/session"
)

// host answers what the parent asks of this overlord, through the agent that is
// embedded in it.
type host struct{ o *Overlord }

// Answer implements minion.Host.
func (h host) Answer(ctx context.Context, method string, args []byte) (any, error) {
	switch method {
	case session.MethodMap:
		return h.o.mapBelow(ctx, args)
	case session.MethodLate:
		return h.o.lateForParent(ctx, args)
	case session.MethodRules:
		return struct{}{}, h.o.rules.inherit(ctx, args)
	case session.MethodGroups:
		return h.o.groupsBelow(ctx, args)
	}
	return nil, call.Errorf(call.NotFound, "a sub-overlord has no method %q", method)
}

// Map returns the machines below, as methods with Func's shapes show them.
func (h host) Map(ctx context.Context, alive bool) (delegation.Map, error) {
	m, err := delegation.Build(ctx, h.o.probe, delegation.Options{Name: h.o.cfg.Name, Fingerprint: pki.FingerprintOf(h.o.keys.server.Load().Leaf)})
	if err == nil && alive {
		m = delegation.OnlyAlive(m)
	}
	return m, err
}

// Waiting names the machines that ask for a certificate.
func (h host) Waiting(ctx context.Context) ([]string, error) {
	all, err := h.o.registrar.PendingAll(ctx)
	var names []string
	for _, p := range all {
		if !p.Rejected && p.Identity.Role == pki.Minion {
			names = append(names, p.Identity.Name)
		}
	}
	return names, err
}

// Enrolled names the machines that have one.
func (h host) Enrolled(ctx context.Context) ([]string, error) {
	certs, err := h.o.storage.current(ctx)
	return slices.Sorted(maps.Keys(certs)), err
}

// Delegate implements minion.Host.
func (h host) Delegate(ctx context.Context, d minion.Delegation) *fleetpb.Result {
	return h.o.delegated(ctx, d)
}

// Opened implements minion.Host.
func (h host) Opened() { h.o.background.Go(h.o.askWhatIsOver) }
