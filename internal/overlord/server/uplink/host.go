package uplink

import (
	"context"
	"maps"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/minion/agent"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// parentHandler answers the parent's requests, which arrive through the embedded agent.
type parentHandler struct {
	l      *Link
	routes []session.Route
}

// Routes implements agent.Host.
func (h parentHandler) Routes() []session.Route { return h.routes }

// Map returns the map of the machines below this overlord; with alive, only those that are alive.
func (h parentHandler) Map(ctx context.Context, alive bool) (delegation.Map, error) {
	probe := h.l.Routes.Probe
	if alive {
		probe = h.l.Routes.NewPingingProbe(func(text string) {
			h.l.Log.Warn("some machines were not pinged", "why",
				text)
		})
	}
	m, err := delegation.Build(ctx, probe, delegation.Options{
		Name: h.l.Config.Name, Fingerprint: pki.FingerprintOf(h.l.Keys.Server.Load().Leaf),
	})
	if err == nil && alive {
		m = delegation.OnlyAlive(m)
	}
	return m, err
}

// Waiting returns the minions that have a pending request for a certificate.
func (h parentHandler) Waiting(ctx context.Context) ([]string, error) {
	all, err := h.l.Registrar.PendingAll(ctx)
	var names []string
	for _, p := range all {
		if !p.Rejected && p.Identity.Role == pki.Minion {
			names = append(names, p.Identity.Name)
		}
	}
	return names, err
}

// Enrolled returns the machines that have a certificate, sorted.
func (h parentHandler) Enrolled(ctx context.Context) ([]string, error) {
	certs, err := h.l.Storage.Members(ctx)
	return slices.Sorted(maps.Keys(certs)), err
}

// Delegate implements agent.Host.
func (h parentHandler) Delegate(ctx context.Context, d agent.Delegation) *fleetpb.Result {
	return h.l.delegated(ctx, d)
}

// Attach implements agent.Host.
func (h parentHandler) Attach(ctx context.Context, in session.AttachArgs, accept func() (*session.Duplex, error)) error {
	return h.l.Streams.AttachForParent(ctx, in, accept)
}

// ExpectOrders implements agent.Host.
func (h parentHandler) ExpectOrders(jobs []call.JobID, isPartial bool) {
	h.l.Jobs.ExpectFromParent(jobs, isPartial)
}

// CheckEntrance implements agent.Host.
func (h parentHandler) CheckEntrance(ctx context.Context) bool { return h.l.Routes.CheckEntrance(ctx) }

// Opened implements agent.Host.
func (h parentHandler) Opened() {
	h.l.Tasks.NoteChange()
	h.l.Background.Go(h.l.CancelEndedOrders)
}
